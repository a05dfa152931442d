//go:build !unix

package descriptors

import (
	"context"
	"net"
)

func lowestFree() int { return 0 }

// Guard knows no limit here.
func (Use) Guard(context.Context, *net.TCPListener) error { return nil }
