package adapter

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

var lastPort = 10000

func nextAddress() string {
	lastPort++
	return fmt.Sprint("127.0.0.1:", lastPort)
}

type serverConfig struct{}

func (serverConfig) ReqTimeout() time.Duration { return RequestWaitTimeout }

type member struct {
	ServerConfig serverConfig

	name    string
	dir     string
	address string
	peerURL string // only etcd has a second port
	config  *ClusterConfig
	command []string
	process *exec.Cmd // nil while the member is stopped
	bridge  *bridge   // nil if clients connect directly
}

func newMember(t testing.TB, index int, config *ClusterConfig) *member {
	m := &member{name: fmt.Sprint("n", index), dir: t.TempDir(), address: nextAddress(), peerURL: "http://" + nextAddress(), config: config}
	if config.UseBridge {
		m.bridge = &bridge{address: nextAddress(), target: m.address}
	}
	t.Cleanup(func() { m.Stop(t) })
	return m
}

// configure sets the command line. Both stores get the same range of election timeouts.
func (m *member) configure(all []*member) {
	timeout := (electionTicks * tickDuration).Milliseconds()
	if os.Getenv("STORE") == "etcd" {
		var peers []string
		for _, peer := range all {
			peers = append(peers, peer.name+"="+peer.peerURL)
		}
		m.command = []string{
			"etcd", "--name", m.name, "--data-dir", m.dir, "--log-level=error", "--initial-cluster", strings.Join(peers, ","),
			"--listen-client-urls", "http://" + m.address, "--advertise-client-urls", "http://" + m.address,
			"--listen-peer-urls", m.peerURL, "--initial-advertise-peer-urls", m.peerURL,
			"--heartbeat-interval", fmt.Sprint(tickDuration.Milliseconds()), "--election-timeout", fmt.Sprint(timeout),
		}
		return
	}
	m.command = []string{
		"raft-node", "--id", m.name, "--data-dir", m.dir, "--listen", m.address, "--busy-poll=0s",
		"--election-timeout", fmt.Sprintf("%dms..%dms", timeout, 2*timeout),
	}
	for _, peer := range all {
		if peer != m {
			m.command = append(m.command, "--peer", peer.name+"="+peer.address)
		}
	}
}

// Restart fails the test itself, because most tests ignore its result.
func (m *member) Restart(t testing.TB) error {
	process := exec.Command(m.command[0], m.command[1:]...)
	process.Stderr = os.Stdout
	check(t, process.Start())
	m.process = process
	if m.bridge != nil {
		check(t, m.bridge.open())
	}
	return nil
}

func (m *member) Stop(testing.TB) {
	if m.process == nil {
		return
	}
	if m.bridge != nil {
		m.bridge.listener.Close()
	}
	m.process.Process.Kill()
	m.process.Wait()
	m.process = nil
}

// StopNotify returns a closed channel, because Stop waits for the end of the process.
func (m *member) StopNotify() <-chan struct{} {
	stopped := make(chan struct{})
	close(stopped)
	return stopped
}

func (m *member) Terminate(t testing.TB) { m.Stop(t) }

func (m *member) Bridge() *bridge { return m.bridge }

func (m *member) GRPCURL() string {
	if m.bridge != nil {
		return m.bridge.address
	}
	return m.address
}

// WaitOK waits until the member serves a linearizable read, or demands a login for it.
func (m *member) WaitOK(t testing.TB) {
	until(t, "a read from "+m.name, func() bool {
		var failure struct{ Message string }
		return m.call("kv/range", `{"key":"YQ=="}`, &failure) || failure.Message == "etcdserver: user name is empty"
	})
}

func (m *member) leads() bool {
	var status struct {
		Leader string
		Header struct {
			Member string `json:"member_id"`
		}
	}
	return m.call("maintenance/status", "{}", &status) && status.Leader == status.Header.Member
}

// call returns true if a request to the JSON gateway succeeds. result also receives an error.
func (m *member) call(path, request string, result interface{}) bool {
	client := http.Client{Timeout: 2 * time.Second}
	response, err := client.Post("http://"+m.address+"/v3/"+path, "application/json", strings.NewReader(request))
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return json.NewDecoder(response.Body).Decode(result) == nil && response.StatusCode == http.StatusOK
}
