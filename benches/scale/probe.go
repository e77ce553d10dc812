// The other client, whose latency shows how much a load disturbs. It is a process of its own, so the load's goroutines cannot delay it.

package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

const (
	probeKey      = "probe"
	probeInterval = 10 * time.Millisecond
	probeTimeout  = 5 * time.Second
)

// Starts the other client, and waits for its connection. The returned function stops it, and returns its p99 and its failed calls.
func startProbe(url string) func() (milliseconds, failures float64) {
	command := child(must(os.Executable()), "-probe", url)
	command.Stderr = os.Stderr
	input, output := must(command.StdinPipe()), bufio.NewReader(must(command.StdoutPipe()))
	check(command.Start())
	must(output.ReadString('\n'))
	return func() (milliseconds, failures float64) {
		input.Close()
		must(fmt.Fscan(output, &milliseconds, &failures))
		check(command.Wait())
		return
	}
}

// Reads and writes in turn until stdin ends. A call does not wait for the previous one, so a stall counts by its length.
func runProbe(url string) {
	client := dial(url)
	must(client.Get(limited(), probeKey))
	fmt.Println("connected")
	stop := make(chan struct{})
	go func() {
		io.Copy(io.Discard, os.Stdin)
		close(stop)
	}()

	var lock sync.Mutex
	var calls sync.WaitGroup
	var latencies []float64
	failures := 0
	call := func(op etcd.Op) {
		defer calls.Done()
		began := time.Now()
		_, err := client.Do(timeout(probeTimeout), op)
		lock.Lock()
		defer lock.Unlock()
		latencies = append(latencies, time.Since(began).Seconds()*1000)
		if err != nil {
			failures++
		}
	}
	ops, ticks := []etcd.Op{etcd.OpGet(probeKey), etcd.OpPut(probeKey, "value")}, time.Tick(probeInterval)
	for i := 0; ; i++ {
		calls.Add(1)
		go call(ops[i%len(ops)])
		select {
		case <-ticks:
		case <-stop:
			calls.Wait()
			slices.Sort(latencies)
			fmt.Println(latencies[len(latencies)*99/100], failures)
			return
		}
	}
}
