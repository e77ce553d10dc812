// The rows with a store like that of Kubernetes: values of 2 to 10 KB, which one connection writes with compare-and-swap.

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand"
	"strings"
	"sync"
	"sync/atomic"

	etcd "go.etcd.io/etcd/client/v3"
)

const (
	podPrefix    = "/registry/pods/"
	meanPodBytes = 6000
	writers      = 128
)

var noise = sync.OnceValue(func() string {
	bytes := make([]byte, 16<<20)
	must(rand.Read(bytes))
	return string(bytes)
})

// Returns a value that cannot be compressed.
func randomValue(length int) string {
	start := mathrand.Intn(len(noise()) - length)
	return noise()[start : start+length]
}

func podKey(i int) string    { return fmt.Sprintf("%sns-%d/pod-%d", podPrefix, i%200, i) }
func podValue(i int) string  { return randomValue(2000 + i*7919%8000) }
func megabytes(pods int) int { return pods * meanPodBytes / 1e6 }

type pods struct {
	client *etcd.Client
	// The revision of each pod's last write, or 0 if the pod does not exist.
	revisions []int64
	// The size of the keys and values that `swap` has written.
	swappedBytes atomic.Int64
}

// Stores the first `stored` of `count` pods.
func (c *cluster) storePods(stored, count int) *pods {
	revisions := c.bulk(stored, func(i int) etcd.Op { return etcd.OpPut(podKey(i), podValue(i)) })
	return &pods{client: c.client, revisions: append(revisions, make([]int64, count-stored)...)}
}

// Creates or updates a pod with the transaction of kube-apiserver.
func (p *pods) swap(ctx context.Context, i int) error {
	key, value := podKey(i), podValue(i)
	isUnchanged := etcd.Compare(etcd.ModRevision(key), "=", p.revisions[i])
	response, err := p.client.Txn(ctx).If(isUnchanged).Then(etcd.OpPut(key, value)).Else(etcd.OpGet(key)).Commit()
	if err != nil {
		return err
	}
	if !response.Succeeded {
		return fmt.Errorf("%s lacks its last write", key)
	}
	p.revisions[i] = response.Header.Revision
	p.swappedBytes.Add(int64(len(key) + len(value)))
	return nil
}

// Lists all pods at one revision, in pages.
func (p *pods) list(l *load) {
	const pageSize = 500
	end := etcd.GetPrefixRangeEnd(podPrefix)
	for from, revision := podPrefix, int64(0); ; {
		page, err := p.client.Get(l, from, etcd.WithRange(end), etcd.WithLimit(pageSize), etcd.WithRev(revision))
		if !l.ok(err) {
			return
		}
		l.done.Add(int64(len(page.Kvs)))
		if !page.More {
			break
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		if revision == 0 {
			revision = page.Header.Revision
		}
	}
	if int(l.done.Load()) < l.goal {
		fail(errors.New("the list lacks keys"))
	}
}

func serveKubernetes(c *cluster) {
	count, created, updated := scaled(100_000), scaled(10_000), scaled(10_000)
	p := c.storePods(count-created, count)
	name := fmt.Sprintf("Kubernetes with %d MB, ", megabytes(count))
	c.measure(name+fmt.Sprint(created, " creates"), created, func(l *load) {
		parallel(writers, created, func(i int) { l.count(p.swap(l, count-created+i)) })
	})
	c.measure(name+"a paged list", count, p.list)

	from, keys := c.revision()+1, make([]string, updated)
	for i := range keys {
		keys[i] = podKey(i)
	}
	watch := func(l *load, member int) {
		go l.countEvents(c.dial(member).Watch(l, podPrefix, etcd.WithPrefix(), etcd.WithPrevKV(), etcd.WithRev(from)), keys...)
	}
	c.measure(name+fmt.Sprint(updated, " updates with a watcher at each member"), updated*memberCount, func(l *load) {
		for member := range c.members {
			watch(l, member)
		}
		parallel(writers, updated, func(i int) { l.ok(p.swap(l, i)) })
	})
	c.measure(name+"a watcher resumes before those updates", updated, func(l *load) { watch(l, c.leader) })
}

// Both restarts follow a kill, and are timed until the follower answers a linearizable read.
func restartFollower(c *cluster) {
	count, missed := scaled(100_000), scaled(15_000)
	p := c.storePods(count, count)
	c.findLeader()
	follower := (c.leader + 1) % memberCount
	restart := func(l *load) {
		c.start(follower)
		l.count(c.awaitRead(l, follower))
	}
	name := fmt.Sprintf("a follower with %d MB ", megabytes(count))

	check(c.awaitRead(limited(), follower))
	c.kill(follower)
	plain := c.measure(name+"restarts", 1, restart)

	c.kill(follower)
	parallel(writers, missed, func(i int) { check(p.swap(limited(), i)) })
	late := c.measure(name+fmt.Sprintf("has missed %d MB", megabytes(missed)), 1, restart)
	late.print("time, in plain restarts", late.seconds/plain.seconds)
	late.print("sent over the network, MB", late.networkBytes/1e6)
	// netbelt's metric also counts the follower's own snapshots, so its traffic decides. etcd's cannot, because etcd repeats many entries.
	gotSnapshot := late.networkBytes > 0.9*float64(count*meanPodBytes)
	if *store == "etcd" {
		gotSnapshot = strings.Contains(c.request("GET", gatewayPort+follower, "/metrics"), "\netcd_network_snapshot_receive_success{")
	}
	late.printAnswer("a snapshot was sent", gotSnapshot)

	local := c.dial(follower)
	parallel(writers, missed, func(i int) {
		pod := must(local.Get(limited(), podKey(i), etcd.WithSerializable(), etcd.WithKeysOnly()))
		if len(pod.Kvs) != 1 || pod.Kvs[0].ModRevision != p.revisions[i] {
			exit("FAILED: the follower lacks the last write to %s", podKey(i))
		}
	})
}

// Updates the pods for three periods, and compacts the history after each. With netbelt, a period lasts from the end of one of the leader's
// snapshots to the end of the next. etcd has no such cycle, and gets as many bytes as start a snapshot of netbelt without a history.
func countWrittenBytes(c *cluster) {
	const periods, minPeriodBytes, updatesPerCheck = 3, 64 << 20, 1000
	*limit *= 10
	count := scaled(100_000)
	p := c.storePods(count, count)
	periodsEnded := func() int { return int(p.swappedBytes.Load()) / max(minPeriodBytes, count*meanPodBytes) }
	if *store == "netbelt" {
		parallel(memberCount, memberCount, func(member int) { c.request("POST", clientPort+member, "/snapshot?timeout=60s") })
		port := clientPort + c.leader
		periodsEnded = func() int {
			return int(numberAfter("\nnetbelt_raft_snapshots_total ", c.request("GET", port, "/metrics")))
		}
	}

	r := c.measure(fmt.Sprintf("updates to %d MB, with %d compactions", megabytes(count), periods), periods, func(l *load) {
		first, batch := periodsEnded(), min(count, updatesPerCheck)
		for next := 0; l.isHealthy() && int(l.done.Load()) < periods; next += batch {
			parallel(writers, batch, func(i int) { l.ok(p.swap(l, (next+i)%count)) })
			if periodsEnded()-first > int(l.done.Load()) {
				_, err := c.client.Compact(l, c.revision(), etcd.WithCompactPhysical())
				l.count(err)
			}
		}
	})
	r.print("updates, MB", float64(p.swappedBytes.Load())/1e6)
	r.print("bytes written for each byte of updates", r.writtenBytes/float64(p.swappedBytes.Load()))
}
