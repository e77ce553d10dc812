// The rows with many watchers, connections or waiters.

package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/etcdserver/api/v3lock/v3lockpb"
)

const opsPerTransaction = 100

// Applies `count` operations in large transactions, and returns the revision of each.
func (c *cluster) bulk(count int, op func(int) etcd.Op) []int64 {
	revisions := make([]int64, count)
	parallel(8, (count+opsPerTransaction-1)/opsPerTransaction, func(batch int) {
		first := batch * opsPerTransaction
		ops := make([]etcd.Op, min(opsPerTransaction, count-first))
		for i := range ops {
			ops[i] = op(first + i)
		}
		revision := must(c.client.Txn(limited()).Then(ops...).Commit()).Header.Revision
		for i := range ops {
			revisions[first+i] = revision
		}
	})
	return revisions
}

func (c *cluster) revision() int64 { return must(c.client.Get(limited(), probeKey)).Header.Revision }

// Counts the events of a watch. Each must have one of the `expected` keys, and no key may come twice.
func (l *load) countEvents(watch etcd.WatchChan, expected ...string) {
	missing := map[string]bool{}
	for _, key := range expected {
		missing[key] = true
	}
	for response := range watch {
		l.ok(response.Err())
		for _, event := range response.Events {
			if key := string(event.Kv.Key); missing[key] {
				delete(missing, key)
				l.done.Add(1)
			} else {
				fail(fmt.Errorf("a watcher got a repeated or foreign event for %s", key))
			}
		}
	}
}

// Quiet watchers resume at their last revision, after many other keys have changed. The last changes have an event for each watcher.
func resumeWatchers(c *cluster) {
	const connections = 100
	watchers, others := scaled(10_000), scaled(100_000)
	prefix := func(i int) string { return fmt.Sprintf("/config/service-%06d/", i) }
	from := c.revision() + 1
	c.bulk(others, func(i int) etcd.Op { return etcd.OpPut(fmt.Sprintf("/status/node-%06d", i%5000), randomValue(100)) })
	c.bulk(watchers, func(i int) etcd.Op { return etcd.OpPut(prefix(i)+"key", randomValue(200)) })

	c.measure(fmt.Sprintf("%d watchers resume, %d changes behind", watchers, others+watchers), watchers, func(l *load) {
		parallel(connections, connections, func(first int) {
			client := c.dial(c.leader)
			for i := first; i < watchers; i += connections {
				go l.countEvents(client.Watch(l, prefix(i), etcd.WithPrefix(), etcd.WithRev(from)), prefix(i)+"key")
			}
		})
	})
}

// Each client connects, reads a key, and stays connected.
func connectAtOnce(c *cluster) {
	clients := scaled(3000)
	c.measure(fmt.Sprintf("%d TLS clients connect at once", clients), clients, func(l *load) {
		parallel(clients, clients, func(int) {
			_, err := c.dial(c.leader).Get(l, probeKey)
			l.count(err)
		})
	})
}

// Each lock has a holder and a waiter. The waiters use the Lock service, as most clients outside Go do.
func waitForLocks(c *cluster) {
	const prefix, connections, puts = "/locks/", 10, 200
	// The holders' leases end one by one, because etcd 3.5.16 can stall if a thousand waiters wake at once.
	const locksPerHolder = 50
	locks := scaled(10_000)
	name := func(i int) string { return fmt.Sprint(prefix, i) }
	key := func(i int, lease etcd.LeaseID) string { return fmt.Sprintf("%s/%x", name(i), lease) }
	grant := func() etcd.LeaseID { return must(c.client.Grant(limited(), 3600)).ID }
	waiter, holders := grant(), make([]etcd.LeaseID, (locks+locksPerHolder-1)/locksPerHolder)
	parallel(8, len(holders), func(i int) { holders[i] = grant() })
	c.bulk(locks, func(i int) etcd.Op {
		holder := holders[i/locksPerHolder]
		return etcd.OpPut(key(i, holder), "", etcd.WithLease(holder))
	})

	var released, acquired atomic.Int64
	wait := func(service v3lockpb.LockClient, i int) {
		response, err := service.Lock(context.Background(), &v3lockpb.LockRequest{Name: []byte(name(i)), Lease: int64(waiter)})
		switch {
		case err != nil:
			fail(fmt.Errorf("a waiter failed: %w", err))
		case i >= int(released.Load()):
			fail(errors.New("a waiter got a lock that was held"))
		case string(response.Key) != key(i, waiter):
			fail(fmt.Errorf("the waiter for %s got the key %s", name(i), response.Key))
		default:
			acquired.Add(1)
		}
	}
	c.measure(fmt.Sprintf("%d waiters for locks queue", locks), locks, func(l *load) {
		for first := 0; first < connections; first++ {
			service := v3lockpb.NewLockClient(c.dial(c.leader).ActiveConnection())
			for i := first; i < locks; i += connections {
				go wait(service, i)
			}
		}
		for l.isHealthy() && int(l.done.Load()) < locks {
			time.Sleep(50 * time.Millisecond)
			if keys, err := c.client.Get(l, prefix, etcd.WithPrefix(), etcd.WithCountOnly()); l.ok(err) {
				l.done.Store(keys.Count - int64(locks))
			}
		}
	})
	c.measure(fmt.Sprintf("%d puts, one at a time, beside %d waiters", puts, locks), puts, func(l *load) {
		parallel(1, puts, func(int) {
			_, err := c.client.Put(l, "key", "value")
			l.count(err)
		})
	})
	c.measure(fmt.Sprintf("%d waiters get their locks", locks), locks, func(l *load) {
		for _, holder := range holders {
			goal := min(released.Add(locksPerHolder), int64(locks))
			_, err := c.client.Revoke(l, holder)
			l.ok(err)
			for l.isHealthy() && l.done.Load() < goal {
				time.Sleep(time.Millisecond)
				l.done.Store(acquired.Load())
			}
		}
	})
}
