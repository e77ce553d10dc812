// The driver of benches/scale.sh. It runs one row on three new members, and prints a line for each figure.
// The working directory must have the script's certificates. The members' files go into its subdirectory `data`.
package main

import (
	"flag"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

var (
	store   = flag.String("store", "netbelt", "netbelt or etcd")
	program = flag.String("program", "", "the store's executable")
	size    = flag.Float64("size", 1, "a factor for all sizes")
	limit   = flag.Duration("limit", 30*time.Second, "the time limit of a load, and of each call of the set-up")
	probed  = flag.String("probe", "", "act as the other client of the member with this URL")
)

var rows = map[string]struct {
	run    func(*cluster)
	scheme string
}{
	"watchers": {resumeWatchers, "http"},
	"follower": {restartFollower, "https"},
	"tls":      {connectAtOnce, "https"},
	"locks":    {waitForLocks, "http"},
	"kube":     {serveKubernetes, "https"},
	"written":  {countWrittenBytes, "http"},
}

func main() {
	flag.Parse()
	if *probed != "" {
		runProbe(*probed)
		return
	}
	row, found := rows[flag.Arg(0)]
	if !found {
		exit("there is no row %q", flag.Arg(0))
	}
	// Go raises its own limit of open files, but the members inherit only a limit that is set explicitly.
	var files syscall.Rlimit
	check(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files))
	files.Cur = files.Max
	check(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files))

	running = &cluster{scheme: row.scheme}
	running.startAll()
	row.run(running)
	running.killAll()
}

// The cluster that `exit` ends.
var running *cluster

// The first caller of `exit` keeps this lock, so the calls that fail because of the exit print nothing.
var exiting sync.Mutex

func exit(format string, arguments ...any) {
	exiting.Lock()
	fmt.Fprintf(os.Stderr, format+"\n", arguments...)
	if running != nil {
		running.killAll()
	}
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		exit("the set-up failed: %v", err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func scaled(count int) int { return max(1, int(float64(count)**size)) }

// Runs the jobs 0 to count-1 on some workers.
func parallel(workers, count int, job func(int)) {
	var next atomic.Int64
	var all sync.WaitGroup
	all.Add(workers)
	for worker := 0; worker < workers; worker++ {
		go func() {
			defer all.Done()
			for i := int(next.Add(1)) - 1; i < count; i = int(next.Add(1)) - 1 {
				job(i)
			}
		}()
	}
	all.Wait()
}
