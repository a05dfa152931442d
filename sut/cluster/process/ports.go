package process

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/cluster"
)

// ErrPortTaken means that another program uses a port of a node.
var ErrPortTaken = errors.New("another process listens there")

// ports are the ports of one node, the same after each restart. Nothing ever listens at unused.
type ports struct{ client, cluster, http, monitor, leafnodes, gateway, websocket, unused loopback.Port }

// reserve picks free ports.
func reserve() (p ports, err error) {
	for _, one := range p.all() {
		if *one, err = loopback.Reserve(); err != nil {
			return ports{}, errors.Join(err, p.release())
		}
	}
	return p, nil
}

func (p *ports) all() []*loopback.Port {
	return []*loopback.Port{&p.client, &p.cluster, &p.http, &p.monitor, &p.leafnodes, &p.gateway, &p.websocket, &p.unused}
}

// of returns the address for a kind of link.
func (p *ports) of(l cluster.Link) string {
	return map[cluster.Link]string{cluster.LinkClient: p.client.Addr, cluster.LinkRoute: p.cluster.Addr,
		cluster.LinkGateway: p.gateway.Addr, cluster.LinkLeaf: p.leafnodes.Addr}[l]
}

// free fails if another program uses one of them.
func (p *ports) free() error {
	for _, one := range p.all() {
		l, err := net.Listen("tcp4", one.Addr)
		if err != nil {
			return fmt.Errorf("the port %s is taken: %w", one.Addr, errors.Join(ErrPortTaken, err))
		}
		if err := l.Close(); err != nil {
			return fmt.Errorf("try port %s: %w", one.Addr, err)
		}
	}
	return nil
}

// taken returns an address on which some program listens, or "". Call it only while the node's daemon is down.
func (p *ports) taken() string {
	for _, one := range p.all() {
		if c, err := net.DialTimeout("tcp4", one.Addr, time.Second); err == nil {
			_ = c.Close() // nothing was sent
			return one.Addr
		}
	}
	return ""
}

func (p *ports) release() error {
	var errs []error
	for _, one := range p.all() {
		errs = append(errs, one.Release())
	}
	return errors.Join(errs...)
}
