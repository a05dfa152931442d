package membershipd

import (
	"github.com/nats-io/nats-server/v2/conf"

	"github.com/unibus/unibus/sut/internal/include"
)

// ParseConfigFile is like [conf.ParseFile], but rejects a configuration that includes itself or is too large.
func ParseConfigFile(path string) (map[string]any, error) {
	if err := new(include.Budget).CheckFile(path); err != nil {
		return nil, err
	}
	written, err := conf.ParseFile(path)
	if err != nil {
		return written, err
	}
	return written, include.CheckValues(written)
}
