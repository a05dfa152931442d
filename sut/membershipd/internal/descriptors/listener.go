package descriptors

import "net"

// Listener closes each new connection of l for which the use has no descriptor.
func (u Use) Listener(l net.Listener) net.Listener { return listener{l, u} }

type listener struct {
	net.Listener
	use Use
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.use.Fits() {
			return c, err
		}
		_ = c.Close() // nothing was written
	}
}
