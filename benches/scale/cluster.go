// Three members on loopback, and clients for them.

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

const (
	memberCount = 3
	clientPort  = 23790
	peerPort    = 23800
	gatewayPort = 23810
)

type cluster struct {
	scheme string
	leader int
	// A connection to the leader.
	client *etcd.Client

	lock sync.Mutex
	// A member that does not run is nil.
	members [memberCount]*exec.Cmd
}

func (c *cluster) url(port int) string { return fmt.Sprintf("%s://127.0.0.1:%d", c.scheme, port) }

func (c *cluster) startAll() {
	check(os.Mkdir("data", 0o700))
	for member := range c.members {
		c.start(member)
	}
	parallel(memberCount, memberCount, func(member int) { check(c.awaitRead(limited(), member)) })
	c.findLeader()
	c.client = c.dial(c.leader)
}

func (c *cluster) start(member int) {
	flags := fmt.Sprintf("--name n%d --data-dir data/%[1]d --listen-client-urls %[2]s --advertise-client-urls %[2]s "+
		"--listen-peer-urls %[3]s --initial-advertise-peer-urls %[3]s --initial-cluster n0=%s,n1=%s,n2=%s "+
		"--quota-backend-bytes 8000000000",
		member, c.url(clientPort+member), c.url(peerPort+member), c.url(peerPort), c.url(peerPort+1), c.url(peerPort+2))
	if c.scheme == "https" {
		flags += " --client-cert-auth --cert-file server.crt --key-file server.key --trusted-ca-file ca.crt" +
			" --peer-client-cert-auth --peer-cert-file server.crt --peer-key-file server.key --peer-trusted-ca-file ca.crt"
	}
	if *store == "netbelt" {
		flags = "etcd " + flags
	} else {
		// If the gateway shared the port, etcd would pass gRPC over TLS through Go's HTTP server, which it advises against.
		flags += " --log-level error --listen-client-http-urls " + c.url(gatewayPort+member)
	}
	log := must(os.OpenFile(logOf(member), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer log.Close()
	command := child(*program, strings.Fields(flags)...)
	command.Stdout, command.Stderr = log, log
	check(command.Start())
	c.lock.Lock()
	defer c.lock.Unlock()
	c.members[member] = command
}

func logOf(member int) string { return fmt.Sprintf("data/%d.log", member) }

// Returns a command that ends with this process. It gets no environment, because both stores read their flags from ETCD_*.
func child(path string, arguments ...string) *exec.Cmd {
	command := exec.Command(path, arguments...)
	command.Env = []string{}
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return command
}

func (c *cluster) kill(member int) {
	c.lock.Lock()
	defer c.lock.Unlock()
	if command := c.members[member]; command != nil {
		command.Process.Kill()
		command.Wait()
		c.members[member] = nil
	}
}

func (c *cluster) killAll() {
	for member := range c.members {
		c.kill(member)
	}
}

// Returns the process id of each running member.
func (c *cluster) pids() map[int]int {
	c.lock.Lock()
	defer c.lock.Unlock()
	pids := map[int]int{}
	for member, command := range c.members {
		if command != nil {
			pids[member] = command.Process.Pid
		}
	}
	return pids
}

var clientTLS = sync.OnceValue(func() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile("ca.crt")))
	pair := must(tls.LoadX509KeyPair("client.crt", "client.key"))
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}, CurvePreferences: []tls.CurveID{tls.X25519}}
})

// Returns a client with its own connection, without waiting for that connection.
func dial(url string, options ...grpc.DialOption) *etcd.Client {
	config := etcd.Config{Endpoints: []string{url}, Logger: zap.NewNop(), DialOptions: options}
	if strings.HasPrefix(url, "https:") {
		config.TLS = clientTLS()
	}
	return must(etcd.New(config))
}

func (c *cluster) dial(member int) *etcd.Client { return dial(c.url(clientPort + member)) }

// Sends an HTTP request, and returns the body of the response.
func (c *cluster) request(method string, port int, path string) string {
	client := http.Client{Timeout: *limit, Transport: &http.Transport{TLSClientConfig: clientTLS().Clone(), DisableKeepAlives: true}}
	response := must(client.Do(must(http.NewRequest(method, c.url(port)+path, nil))))
	defer response.Body.Close()
	body := string(must(io.ReadAll(response.Body)))
	if response.StatusCode != http.StatusOK {
		exit("%s %s failed: %s", method, path, body)
	}
	return body
}

func timeout(duration time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), duration)
	context.AfterFunc(ctx, cancel)
	return ctx
}

// Returns the context for a call of the set-up.
func limited() context.Context { return timeout(*limit) }

// Waits until a member answers a linearizable read, which requires that it has caught up.
func (c *cluster) awaitRead(ctx context.Context, member int) error {
	// gRPC's usual back-off of a second would count as the time of a restart.
	const pause = 10 * time.Millisecond
	eager := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: pause, Multiplier: 1, MaxDelay: pause}, MinConnectTimeout: *limit}
	client := dial(c.url(clientPort+member), grpc.WithConnectParams(eager))
	defer client.Close()
	// A member that starts can lose a read, and a busy one answers late. So further reads begin while the earlier ones wait.
	reading, succeed := context.WithCancel(ctx)
	defer succeed()
	for reading.Err() == nil {
		go func() {
			if _, err := client.Get(reading, probeKey); err == nil {
				succeed()
			}
		}()
		select {
		case <-reading.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
	if ctx.Err() == nil {
		return nil
	}
	log := strings.TrimSpace(string(must(os.ReadFile(logOf(member)))))
	return fmt.Errorf("member %d answers no read; its log ends with: %s", member, log[strings.LastIndex(log, "\n")+1:])
}

// Notes the leader, and returns the highest term. The term is 0 if no member responds.
func (c *cluster) findLeader() uint64 {
	var terms [memberCount]uint64
	var leads [memberCount]bool
	pids := c.pids()
	parallel(memberCount, memberCount, func(member int) {
		if pids[member] == 0 {
			return
		}
		client := c.dial(member)
		defer client.Close()
		if status, err := client.Status(timeout(3*time.Second), c.url(clientPort+member)); err == nil {
			terms[member], leads[member] = status.RaftTerm, status.Leader == status.Header.MemberId
		}
	})
	term := slices.Max(terms[:])
	for member := range terms {
		if leads[member] && terms[member] == term {
			c.leader = member
		}
	}
	return term
}
