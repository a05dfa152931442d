package health

import "time"

// Scrub describes how a running node verifies its store in the background.
type Scrub struct {
	Rate            int64   `json:"rate"`             // bytes a second at most; 0 if the scrub is off
	IntervalSeconds float64 `json:"interval_seconds"` // between two passes
	Running         bool    `json:"running"`
	DoneBytes       int64   `json:"done_bytes"`  // of the current or the last pass
	TotalBytes      int64   `json:"total_bytes"` // of that pass
	ReadBytes       int64   `json:"read_bytes"`  // since the start
	// LastPass is when a pass, or an audit of the whole store, last ended.
	LastPass time.Time `json:"last_pass,omitzero"`
	// UnverifiedBytes is the size of the blocks that the node verifies before the server may read them.
	UnverifiedBytes int64 `json:"unverified_bytes"`
	// Waits says why a node with damage does not restart yet.
	Waits string `json:"waits,omitempty"`
}

// Progress is the part of the current or the last pass that is done, from 0 to 1.
func (s Scrub) Progress() float64 { return float64(s.DoneBytes) / float64(max(s.TotalBytes, 1)) }
