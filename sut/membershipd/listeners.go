package membershipd

import (
	"errors"
	"fmt"
	"net"
	"strconv"
)

// authTimeout is the login timeout of all listeners, in seconds. nats-server's default of 2 s is too short on a loaded
// machine.
const authTimeout = 5.0

// splitAddress parses host:port. It rejects port 0, which nats-server would replace with its default port.
func splitAddress(addr string) (string, int, error) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, errors.New("want host:port")
	}
	port, err := strconv.Atoi(p)
	if err != nil || port < 1 || port > 65535 {
		return "", 0, fmt.Errorf("the port %q is not a number from 1 to 65535", p)
	}
	return host, port, nil
}

// anyHost returns h, or the wildcard address 0.0.0.0 if h is empty.
func anyHost(h string) string {
	if h == "" {
		return net.IPv4zero.String()
	}
	return h
}

// isLoopback reports whether only this machine can reach a listener on host. It does not resolve names, because the
// answer could differ by the time that the node listens.
func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
