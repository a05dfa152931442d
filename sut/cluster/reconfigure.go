package cluster

import (
	"context"
	"maps"
	"syscall"
)

// SIGUSR2 makes nats-server enter lame duck mode. Like [SIGSTOP], it has its Linux number on every host.
const SIGUSR2 syscall.Signal = 12

// CapAddresses means that a node can restart with a different IP address. See [Relocatable].
const CapAddresses Capability = "addresses"

// Reconfigurable is implemented by nodes whose configuration can be changed.
type Reconfigurable interface {
	// Reconfigure merges changes into the node's nats-server configuration, as [Merged] does, and rewrites the
	// configuration file. The daemon reads the file on SIGHUP or when it next starts.
	Reconfigure(ctx context.Context, changes Settings) error
}

// Settings is a nats-server configuration, or one block of it, as nats-server's parser returns it.
type Settings = map[string]any

// Merged returns a copy of old with changes applied. Blocks are merged key by key, and a nil value deletes its
// key. Nested values that changes does not touch are shared with old.
func Merged(old, changes Settings) Settings {
	out := maps.Collect(maps.All(old))
	for key, value := range changes {
		switch value := value.(type) {
		case nil:
			delete(out, key)
		case Settings:
			was, _ := old[key].(Settings)
			out[key] = Merged(was, value)
		default:
			out[key] = value
		}
	}
	return out
}

// Relocatable is implemented by nodes that can change their IP address, as a Kubernetes pod does (CapAddresses).
// It requires [Topology.DNS].
type Relocatable interface {
	// Relocate gives the node an IP address that no node has had, and returns the address. Other nodes find the node
	// by name, and [Node.Endpoints] stay valid. It fails with ErrRunning if the daemon is running.
	Relocate(ctx context.Context) (string, error)
}
