package adapter

import (
	"io"
	"net"
	"sync"
)

// A bridge is a TCP proxy in front of a member, whose connections a test can break.
type bridge struct {
	address  string
	target   string
	listener net.Listener
	clients  sync.Map   // the set of open connections
	gate     sync.Mutex // locked while new connections must wait
}

func (b *bridge) open() (err error) {
	if b.listener, err = net.Listen("tcp", b.address); err == nil {
		go b.accept(b.listener)
	}
	return err
}

func (b *bridge) accept(listener net.Listener) {
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		go b.forward(client)
	}
}

func (b *bridge) forward(client net.Conn) {
	defer client.Close()
	b.gate.Lock()
	b.clients.Store(client, nil)
	b.gate.Unlock()
	defer b.clients.Delete(client)
	server, err := net.Dial("tcp", b.target)
	if err != nil {
		return
	}
	go func() {
		io.Copy(server, client)
		server.Close()
	}()
	io.Copy(client, server)
}

func (b *bridge) DropConnections() {
	b.clients.Range(func(client, _ interface{}) bool {
		client.(net.Conn).Close()
		return true
	})
}

func (b *bridge) PauseConnections() { b.gate.Lock() }

func (b *bridge) UnpauseConnections() { b.gate.Unlock() }
