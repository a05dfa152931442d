//go:build !unix

package descriptors

import (
	"context"
	"net"
)

func lowestFree() int { return 0 }

// Guard does nothing on this platform.
func (Use) Guard(context.Context, *net.TCPListener) error { return nil }
