// Runs a load under its time limit, and prints what it has cost the members.

package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// The progress of a load. Its context ends at the time limit.
type load struct {
	context.Context
	goal int
	// Results that were checked and are correct.
	done atomic.Int64
}

// The errors of all loads. A watcher or a waiter can fail after its load, and then fails the next one.
var failures struct {
	sync.Mutex
	count atomic.Int64
	first error
}

// Returns true if there is no error. Otherwise counts the error, unless the time limit has caused it.
func (l *load) ok(err error) bool {
	if err != nil && !l.isLate() {
		fail(err)
	}
	return err == nil
}

// A server can report the deadline just before the context does.
func (l *load) isLate() bool {
	deadline, _ := l.Deadline()
	return time.Until(deadline) < 100*time.Millisecond
}

func fail(err error) {
	failures.Lock()
	defer failures.Unlock()
	if failures.count.Add(1) == 1 {
		failures.first = err
	}
}

// Counts a result as done or as failed.
func (l *load) count(err error) {
	if l.ok(err) {
		l.done.Add(1)
	}
}

func (l *load) isHealthy() bool { return l.Err() == nil && failures.count.Load() == 0 }

// Waits for the goal, an error or the time limit.
func (l *load) await() {
	for l.isHealthy() && int(l.done.Load()) < l.goal {
		time.Sleep(2 * time.Millisecond)
	}
}

const incomplete = " (incomplete)"

type result struct {
	name string
	// Empty for a complete load. The script appends it to the store's name, so that no median mixes both kinds.
	mark         string
	seconds      float64
	writtenBytes float64
	networkBytes float64
}

func (r result) print(figure string, value float64) {
	fmt.Printf("%s: %s\t%g\t%s\n", r.name, figure, value, r.mark)
}

func (r result) printAnswer(question string, isYes bool) {
	value := 0.0
	if isYes {
		value = 1
	}
	r.print(question+" (1 is yes)", value)
}

// Runs a load that must count `goal` results, and prints its figures. Exits if the load is incomplete.
func (c *cluster) measure(name string, goal int, run func(*load)) result {
	firstTerm := c.findLeader()
	stopProbe := startProbe(c.url(clientPort + c.leader))
	l, finished := &load{Context: limited(), goal: goal}, make(chan struct{})
	before, networkBefore, began := c.usage(), networkBytes(), time.Now()
	go func() {
		run(l)
		l.await()
		close(finished)
	}()
	var peak usage
	for isRunning := true; isRunning; {
		select {
		case <-finished:
			isRunning = false
		case <-l.Done():
			isRunning = false
		case <-time.After(100 * time.Millisecond):
		}
		for _, now := range c.usage() {
			peak.resident, peak.heap = max(peak.resident, now.resident), max(peak.heap, now.heap)
		}
	}
	r := result{name: name, seconds: time.Since(began).Seconds(), networkBytes: networkBytes() - networkBefore}
	done, processor := int(l.done.Load()), 0.0
	for pid, now := range c.usage() {
		processor += now.seconds - before[pid].seconds
		r.writtenBytes = max(r.writtenBytes, now.written-before[pid].written)
	}
	p99, probeFailures := stopProbe()
	lastTerm := c.findLeader()

	problem := ""
	if failures.count.Load() > 0 || done > goal {
		problem, r.mark = "FAILED", incomplete
		r.print(problem+", errors", float64(failures.count.Load()))
	} else if done < goal {
		problem, r.mark = fmt.Sprint("MISSED THE LIMIT of ", *limit), incomplete
		r.print(problem+", % done", 100*float64(done)/float64(goal))
	}
	r.print("time, s", r.seconds)
	r.print("processor time, s", processor)
	r.print("resident memory, MiB", peak.resident/(1<<20))
	r.print("resident memory without mapped files, MiB", peak.heap/(1<<20))
	r.print("written, MB", r.writtenBytes/1e6)
	r.print("another client's p99, ms", p99)
	r.print("another client's failed calls", probeFailures)
	if firstTerm > 0 && lastTerm > 0 {
		r.printAnswer("an election", lastTerm > firstTerm)
	}
	if problem != "" {
		exit("%s: %s, with %d of %d done%s", name, problem, done, goal, describeFailures())
	}
	return r
}

func describeFailures() string {
	failures.Lock()
	defer failures.Unlock()
	if failures.first == nil {
		return ""
	}
	return fmt.Sprintf("; the first of %d errors: %v", failures.count.Load(), failures.first)
}

// A process's processor time, and its bytes.
type usage struct{ seconds, written, resident, heap float64 }

// Returns the usage of each running member, by process id.
func (c *cluster) usage() map[int]usage {
	const userTime, systemTime, ticksPerSecond = 13, 14, 100
	all := map[int]usage{}
	for _, pid := range c.pids() {
		read := func(file string) string { return string(must(os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file)))) }
		stat, status := strings.Fields(read("stat")), read("status")
		all[pid] = usage{
			seconds:  (must(strconv.ParseFloat(stat[userTime], 64)) + must(strconv.ParseFloat(stat[systemTime], 64))) / ticksPerSecond,
			written:  numberAfter("\nwrite_bytes:", read("io")),
			resident: numberAfter("\nVmRSS:", status) * 1024,
			heap:     numberAfter("\nRssAnon:", status) * 1024,
		}
	}
	return all
}

// Returns the bytes that have passed the loopback of this network namespace.
func networkBytes() float64 { return numberAfter("lo:", string(must(os.ReadFile("/proc/net/dev")))) }

// Returns 0 if the label is missing.
func numberAfter(label, text string) (number float64) {
	_, rest, _ := strings.Cut(text, label)
	fmt.Sscan(rest, &number)
	return
}
