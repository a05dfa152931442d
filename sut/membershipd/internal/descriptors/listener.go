package descriptors

import "net"

// Listener wraps l so that new connections are closed immediately while the use is over its threshold.
func (u Use) Listener(l net.Listener) net.Listener { return listener{l, u} }

type listener struct {
	net.Listener
	use Use
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.use.HasRoom() {
			return c, err
		}
		_ = c.Close() // nothing was written
	}
}
