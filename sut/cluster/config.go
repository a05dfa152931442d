package cluster

import (
	"slices"
	"time"
)

// StreamRules are what a user's configuration demands of the streams of an account.
type StreamRules struct {
	MemoryOnly bool          `json:",omitempty"`
	MaxBytes   int64         `json:",omitempty"` // a size that fits, if every stream must have one
	Duplicates time.Duration `json:",omitempty"` // the longest duplicate window; 0 for any
}

// Tags returns the server_tags of a configuration, which may be nil.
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

// Encrypted reports whether a user's configuration encrypts the store of some node. The harness
// cannot read such files.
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
