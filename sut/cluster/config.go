package cluster

import (
	"slices"
	"time"
)

// StreamRules are the restrictions that a user's configuration places on an account's streams.
type StreamRules struct {
	MemoryOnly bool          `json:",omitempty"` // the account has no file storage
	MaxBytes   int64         `json:",omitempty"` // a max_bytes within the limits, if the account requires one
	Duplicates time.Duration `json:",omitempty"` // the maximum duplicate window; 0 for no limit
}

// Tags returns the configuration's server_tags, whether they are one string or a list. c may be nil.
func (c *ServerConfig) Tags() (tags []string) {
	if c == nil {
		return nil
	}
	all, _ := c.Settings["server_tags"].([]any)
	for _, v := range append(slices.Clip(all), c.Settings["server_tags"]) {
		if tag, ok := v.(string); ok {
			tags = append(tags, tag)
		}
	}
	return tags
}

// Encrypted reports whether the user's configuration enables JetStream encryption on any node. The harness cannot
// read an encrypted store's files.
func (s Spec) Encrypted() bool {
	return slices.ContainsFunc(s.Layout().Nodes(), func(n NodeSpec) bool {
		c := s.ConfigOf(n.ID)
		if c == nil {
			return false
		}
		js, _ := c.Settings["jetstream"].(Settings)
		return js["key"] != nil && js["key"] != ""
	})
}
