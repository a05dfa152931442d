package failover

import "time"

// maxRouteSilence is how long one route may bring nothing while its peer is heard on another.
const maxRouteSilence = 10 * time.Second

// alive returns a test for the routes that shall stay open although their pongs are late. A pong waits
// behind all that was sent before it, and a route that closes loses that backlog.
func (d *detector) alive() func(route uint64, received time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	now, peerHeard := d.now(), map[uint64]bool{}
	for _, l := range d.links {
		for route := range l.received {
			peerHeard[route] = l.silence == 0
		}
	}
	return func(route uint64, received time.Time) bool {
		return peerHeard[route] && now.Sub(received) < maxRouteSilence
	}
}
