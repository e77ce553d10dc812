// Package adapter gives etcd's integration tests clusters of real processes, under the names of the framework that they expect.
// The variable STORE selects etcd or netbelt. The ports are fixed, so each test needs a network namespace of its own.
package adapter

import (
	"math/rand"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	ThroughProxy       = false
	RequestWaitTimeout = 5 * time.Second
	requestTimeout     = 20 * time.Second
	DefaultMaxTxnOps   = 128

	tickDuration  = 50 * time.Millisecond
	electionTicks = 8
)

// ClusterConfig has only the options that both stores can follow, so a test that needs another one does not compile.
type ClusterConfig struct {
	Size                     int
	UseBridge                bool
	SkipCreatingClient       bool
	ClientMaxCallSendMsgSize int
	ClientMaxCallRecvMsgSize int
}

type ClusterV3 struct {
	Members []*member
	clients []*clientv3.Client
}

// BeforeTest has nothing to reset, because each test has its own process.
func BeforeTest(testing.TB) {}

// NewClusterV3 returns once every member serves reads.
func NewClusterV3(t testing.TB, config *ClusterConfig) *ClusterV3 {
	cluster := &ClusterV3{}
	for i := 0; i < config.Size; i++ {
		cluster.Members = append(cluster.Members, newMember(t, i, config))
	}
	for _, m := range cluster.Members {
		m.configure(cluster.Members)
		m.Restart(t)
	}
	for _, m := range cluster.Members {
		m.WaitOK(t)
		if !config.SkipCreatingClient {
			cluster.clients = append(cluster.clients, connect(t, m))
		}
	}
	return cluster
}

func newClusterV3NoClients(t testing.TB, config *ClusterConfig) *ClusterV3 {
	config.SkipCreatingClient = true
	return NewClusterV3(t, config)
}

func (c *ClusterV3) Terminate(t testing.TB) {
	CloseClients(t, c.clients)
	for _, m := range c.Members {
		m.Stop(t)
	}
}

func (c *ClusterV3) Client(i int) *clientv3.Client { return c.clients[i] }

func (c *ClusterV3) RandClient() *clientv3.Client { return c.Client(rand.Intn(len(c.clients))) }

// TakeClient leaves the closing of a client to the test.
func (c *ClusterV3) TakeClient(i int) { c.clients[i] = nil }

func (c *ClusterV3) WaitLeader(t testing.TB) int { return c.waitLeader(t, c.Members) }

// waitLeader returns the leader's index in members, once all of them that run serve reads.
func (c *ClusterV3) waitLeader(t testing.TB, members []*member) int {
	leader := -1
	until(t, "a leader", func() bool {
		for i, m := range members {
			if m.process != nil {
				m.WaitOK(t)
				if m.leads() {
					leader = i
				}
			}
		}
		return leader >= 0
	})
	return leader
}

func until(t testing.TB, subject string, condition func() bool) {
	for end := time.Now().Add(2 * requestTimeout); !condition(); time.Sleep(tickDuration) {
		if time.Now().After(end) {
			t.Fatal("timed out waiting for", subject)
		}
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
