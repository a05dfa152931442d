package health

import "time"

// Scrub is the status of the scrub, a running node's background verification of its store.
type Scrub struct {
	Rate            int64   `json:"rate"`             // limit in bytes per second; 0 if the scrub is disabled
	IntervalSeconds float64 `json:"interval_seconds"` // pause between passes
	Running         bool    `json:"running"`
	DoneBytes       int64   `json:"done_bytes"`  // verified in the current or last pass
	TotalBytes      int64   `json:"total_bytes"` // size of the current or last pass
	ReadBytes       int64   `json:"read_bytes"`  // since the node started
	// LastPass is when the whole store was last verified, by a pass or by the audit at startup.
	LastPass time.Time `json:"last_pass,omitzero"`
	// UnverifiedBytes is the size of the blocks that a fast start skipped, and that must still be verified before the
	// server may read them.
	UnverifiedBytes int64 `json:"unverified_bytes"`
	// Waits is the reason why a node that has found damage cannot restart yet.
	Waits string `json:"waits,omitempty"`
}

// Progress returns the completed fraction of the current or last pass, from 0 to 1.
func (s Scrub) Progress() float64 { return float64(s.DoneBytes) / float64(max(s.TotalBytes, 1)) }
