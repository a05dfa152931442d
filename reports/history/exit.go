package history

import "fmt"

// Names of events of the kind "node".
const (
	NodeExited = "exited" // see [Exit]
	// NodeWatched says that the record has every exit of the node until then.
	NodeWatched = "watched"
	// NodeMayExit says that the plan makes the node exit once, see [MayExitEvent].
	NodeMayExit = "may exit"
)

// Exit is the end of one process of a server. Times are ns in the record.
type Exit struct {
	Node   string
	At     int64
	Code   int   // 128+n for signal n
	Killed bool  // by the harness: with SIGKILL, a power failure or a memory limit
	Stops  int   // how often the harness had sent it SIGTERM
	StopAt int64 // when that was first
	// Said is the line of a panic or of a fatal error of Go's runtime, and Panicked is then set.
	// Otherwise it is the last error that the process logged, if any.
	Said     string
	Panicked bool
	Frames   string // of a panic, the innermost first, one a line: "server.(*raft).run (raft.go:12)"
	// Machine is the problem of the harness's machine that explains the exit, such as a full disk, or "".
	Machine string
}

// Event is the exit in a record.
func (x Exit) Event() Event {
	detail := fmt.Sprintf("exit code %d", x.Code)
	switch {
	case x.Panicked:
		detail += ": " + x.Said
	case x.Killed:
		detail += ", killed"
	case x.Stops > 0:
		detail += ", after SIGTERM"
	case x.Said != "":
		detail += ": " + x.Said
	}
	data := map[string]any{
		"code": float64(x.Code), "killed": x.Killed, "stops": float64(x.Stops), "stop_at": float64(x.StopAt),
		"said": x.Said, "panicked": x.Panicked, "frames": x.Frames,
	}
	if x.Machine != "" {
		data["machine"] = x.Machine
	}
	return Event{At: x.At, Kind: "node", Name: NodeExited, Nodes: []string{x.Node}, Detail: detail, Data: data}
}

// Exit reads what [Exit.Event] or [MayExitEvent] has written. ok is false if e has no exit code.
func (e Event) Exit() (x Exit, ok bool) {
	code, ok := e.Data["code"].(float64)
	if !ok || e.Kind != "node" || len(e.Nodes) != 1 {
		return Exit{}, false
	}
	stops, _ := e.Data["stops"].(float64)
	stopAt, _ := e.Data["stop_at"].(float64)
	x = Exit{Node: e.Nodes[0], At: e.At, Code: int(code), Stops: int(stops), StopAt: int64(stopAt)}
	x.Killed, _ = e.Data["killed"].(bool)
	x.Said, _ = e.Data["said"].(string)
	x.Panicked, _ = e.Data["panicked"].(bool)
	x.Frames, _ = e.Data["frames"].(string)
	x.Machine, _ = e.Data["machine"].(string)
	return x, true
}

// MayExitEvent announces one exit of a node with that code, whose last error contains says.
func MayExitEvent(node string, code int, says string) Event {
	return Event{Kind: "node", Name: NodeMayExit, Nodes: []string{node}, Detail: fmt.Sprintf("exit code %d", code),
		Data: map[string]any{"code": float64(code), "said": says}}
}
