package membershipd

import (
	"errors"
	"fmt"
	"net"
	"strconv"
)

// authTimeout is in seconds, for all listeners. The default of two is too short on a loaded machine.
const authTimeout = 5.0

// splitAddress requires a port from 1 to 65535. To nats-server the port 0 means its default.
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

func anyHost(h string) string {
	if h == "" {
		return net.IPv4zero.String()
	}
	return h
}
