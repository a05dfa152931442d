package health

import "fmt"

// Values of Limit.Name.
const (
	LimitStreams = "streams" // the share of --max-store for the users' streams, on all nodes together
	LimitStore   = "store"   // --max-store of one node
	LimitMemory  = "memory"  // --max-memory of one node
	LimitDisk    = "disk"    // the file system of one node's data directory
)

// Values of Limit.State.
const (
	LimitOK      = "ok"
	LimitFilling = "filling"
	LimitFull    = "full" // writes fail, or the next large one will
)

const (
	fillingPercent     = 80
	diskFillingPercent = 90
	// lastRoom is what a message of the largest size takes with five replicas. Usage stays below a
	// limit, because the message that would cross it is refused.
	lastRoom = 5 << 20
	// diskLastRoom is for a message block and a Raft log to grow.
	diskLastRoom = 32 << 20
)

// Limit is the use of a resource at whose end publishes fail. It is no reason against readiness:
// a higher limit takes a restart of one node after the other, which waits for ready nodes.
// For a disk, see Facts.Space.
type Limit struct {
	Name     string `json:"name"`
	Bytes    uint64 `json:"bytes"`
	MaxBytes uint64 `json:"max_bytes"`
	State    string `json:"state"`
}

// JudgeLimit decides how full a resource is.
func JudgeLimit(name string, bytes, maxBytes uint64) Limit {
	percent, room := uint64(fillingPercent), uint64(lastRoom)
	if name == LimitDisk {
		percent, room = diskFillingPercent, diskLastRoom
	}
	l := Limit{Name: name, Bytes: bytes, MaxBytes: maxBytes, State: LimitFilling}
	switch {
	case 100*bytes < percent*maxBytes:
		l.State = LimitOK
	case bytes+min(room, maxBytes/10) >= maxBytes:
		l.State = LimitFull
	}
	return l
}

// Size formats a number of bytes for people.
func Size(bytes uint64) string {
	switch {
	case bytes >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30))
	case bytes >= 1<<20:
		return fmt.Sprintf("%d MiB", bytes>>20)
	}
	return fmt.Sprintf("%d KiB", bytes>>10)
}
