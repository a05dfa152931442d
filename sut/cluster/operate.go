package cluster

import (
	"context"
	"maps"
	"syscall"
)

// SIGUSR2 makes nats-server enter lame duck mode. Like [SIGSTOP] it has the number of Linux.
const SIGUSR2 syscall.Signal = 12

// CapAddresses means that a node can return with another address, see [Relocatable].
const CapAddresses Capability = "addresses"

// Reconfigurable is implemented by nodes whose configuration can be changed.
type Reconfigurable interface {
	// Reconfigure merges settings into those of nats-server and rewrites its file. Blocks are merged key
	// by key, and null removes a key. The daemon reads the file at SIGHUP or at its next start.
	Reconfigure(ctx context.Context, changes Settings) error
}

// Settings are a configuration of nats-server, as its parser returns them.
type Settings = map[string]any

// Merged returns a copy of old with changes. Blocks are merged key by key, and nil removes a key.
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

// Relocatable is implemented by nodes that can change their address, as a pod does (CapAddresses).
// The topology must have DNS.
type Relocatable interface {
	// Relocate gives the node an address that no node has had, and returns it. Other nodes find it by
	// its name, and [Node.Endpoints] still lead to it. It fails with ErrRunning if the daemon runs.
	Relocate(ctx context.Context) (string, error)
}
