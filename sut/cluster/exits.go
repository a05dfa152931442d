package cluster

import (
	"context"
	"syscall"
	"time"
)

// Exit is the end of one process of a node's daemon.
type Exit struct {
	At   time.Time `json:"at"`
	Code int       `json:"code"` // 128+n for signal n
	// Killed says that the backend was told to end the process at once: by SIGKILL, a power failure or
	// a memory limit. Code tells whether that came in time.
	Killed bool      `json:"killed"`
	Stops  int       `json:"stops"`   // how often it was sent SIGTERM
	StopAt time.Time `json:"stop_at"` // when that was first
	// LogEnd is the size of [Node.Logs] at the exit. The output of the process begins at that of the
	// exit before.
	LogEnd int64 `json:"log_end"`
	// TakenPort is an address of the node on which another program listened when the process failed, or "".
	TakenPort string `json:"taken_port,omitempty"`
}

// Sent notes a signal to the process.
func (e *Exit) Sent(sig syscall.Signal, at time.Time) {
	e.Killed = e.Killed || sig == syscall.SIGKILL
	if sig != syscall.SIGTERM {
		return
	}
	if e.Stops++; e.Stops == 1 {
		e.StopAt = at
	}
}

// Watched is implemented by nodes that remember how each process of their daemon ended.
type Watched interface {
	// Exits returns all exits so far, the first one first. No later start or signal hides one.
	Exits(ctx context.Context) ([]Exit, error)
}
