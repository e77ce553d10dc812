package adapter

import (
	"context"
	"math/rand"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

func NewClient(_ testing.TB, config clientv3.Config) (*clientv3.Client, error) {
	config.Logger = zap.NewNop()
	return clientv3.New(config)
}

func NewClientV3(m *member) (*clientv3.Client, error) {
	return NewClient(nil, clientv3.Config{
		Endpoints:          []string{m.GRPCURL()},
		DialTimeout:        RequestWaitTimeout, // also limits the wait for the first keep-alive
		DialOptions:        []grpc.DialOption{grpc.WithBlock()},
		MaxCallSendMsgSize: m.config.ClientMaxCallSendMsgSize,
		MaxCallRecvMsgSize: m.config.ClientMaxCallRecvMsgSize,
	})
}

func connect(t testing.TB, m *member) *clientv3.Client {
	client, err := NewClientV3(m)
	check(t, err)
	return client
}

// ClusterClient connects to all members.
func (c *ClusterV3) ClusterClient() (*clientv3.Client, error) {
	var config clientv3.Config
	for _, m := range c.Members {
		config.Endpoints = append(config.Endpoints, m.GRPCURL())
	}
	return NewClient(nil, config)
}

func WaitClientV3(t testing.TB, client clientv3.KV) {
	until(t, "a read", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), RequestWaitTimeout)
		defer cancel()
		_, err := client.Get(ctx, "a")
		return err == nil
	})
}

// MakeMultiNodeClients returns a function that connects to a random member, and adds the client to opened.
func MakeMultiNodeClients(t testing.TB, cluster *ClusterV3, opened *[]*clientv3.Client) func() *clientv3.Client {
	var lock sync.Mutex
	return func() *clientv3.Client {
		client := connect(t, cluster.Members[rand.Intn(len(cluster.Members))])
		lock.Lock()
		defer lock.Unlock()
		*opened = append(*opened, client)
		return client
	}
}

func MakeSingleNodeClients(t testing.TB, cluster *ClusterV3, opened *[]*clientv3.Client) func() *clientv3.Client {
	return MakeMultiNodeClients(t, &ClusterV3{Members: cluster.Members[:1]}, opened)
}

func CloseClients(_ testing.TB, clients []*clientv3.Client) {
	for _, client := range clients {
		if client != nil {
			client.Close()
		}
	}
}

// services are the plain gRPC stubs on a client's connection.
type services struct {
	KV          pb.KVClient
	Watch       pb.WatchClient
	Lease       pb.LeaseClient
	Maintenance pb.MaintenanceClient
	Auth        pb.AuthClient
	Lock        v3lockpb.LockClient
	Election    v3electionpb.ElectionClient
}

func toGRPC(client *clientv3.Client) services {
	connection := client.ActiveConnection()
	return services{
		KV:          pb.NewKVClient(connection),
		Watch:       pb.NewWatchClient(connection),
		Lease:       pb.NewLeaseClient(connection),
		Maintenance: pb.NewMaintenanceClient(connection),
		Auth:        pb.NewAuthClient(connection),
		Lock:        v3lockpb.NewLockClient(connection),
		Election:    v3electionpb.NewElectionClient(connection),
	}
}
