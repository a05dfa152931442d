package model

// Package check judges users' streams by the same configurations.
type (
	// StreamConfig is the configuration of a stream.
	StreamConfig = streamConfig
	// Source is a stream that another one copies.
	Source = source
	// ConsumerConfig is the configuration of a consumer.
	ConsumerConfig = consumerConfig
)

// ParseConfig returns a configuration with the defaults of the server, or nil.
func ParseConfig(text []byte) *StreamConfig { return parseConfig(text) }

// Consumes reports whether consumers remove messages.
func (c *streamConfig) Consumes() bool { return c.consumes() }

// Listens reports whether the stream takes the messages of a subject.
func (c *streamConfig) Listens(subject string) bool { return c.listens(subject) }

// Stores returns the subject under which a published message is stored, or "" if that is unknown.
func (c *streamConfig) Stores(subject string) string { return c.stores(subject) }

// Origins returns the mirror or the sources.
func (c *streamConfig) Origins() []Source { return c.origins() }

// Selects returns the subject under which a message is copied, and whether it is.
func (src source) Selects(subject string) (string, bool) { return src.selects(subject) }

// Selects reports whether the filters certainly match a subject. "" is an unknown one.
func (c *consumerConfig) Selects(subject string) bool { return c.selects(subject) }

// MaySelect reports whether the filters may match a subject. "" is an unknown one.
func (c *consumerConfig) MaySelect(subject string) bool { return c.maySelect(subject) }
