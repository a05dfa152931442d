//go:build long && linux

package faultd_test

import (
	"io"
	"testing"
	"time"

	"github.com/unibus/unibus/faults/faultd"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// The agent lifts a limit that is not renewed, and all limits at the end of its stream.
func TestLimitsHealByThemselves(t *testing.T) {
	for _, r := range []struct {
		resource agent.Resource
		limit    uint64
		start    func(*testing.T, string)
	}{
		{agent.CPU, 500, func(t *testing.T, name string) { busy(t, name) }},
		{agent.Descriptors, 0, func(t *testing.T, name string) { openFiles(t, name).prints(t, "opened") }},
	} {
		for _, tc := range []struct {
			name string
			do   func(*client) error
		}{
			{"end of the harness", func(c *client) error { return c.in.(io.Closer).Close() }},
			{"freeze of the harness", func(*client) error { return nil }},
		} {
			t.Run(string(r.resource)+", "+tc.name, func(t *testing.T) {
				t.Parallel()
				name := daemonName(string(r.resource)[:2] + tc.name[:2])
				server := func() *faultd.Server { return &faultd.Server{Daemon: []string{name}, Cgroups: groupsDir} }
				watch := inProcess(t, server())
				r.start(t, name)
				before := readLimit(t, watch, r.resource).Limit
				c := inProcess(t, server())
				setLimit(t, c, r.resource, r.limit)
				if readLimit(t, watch, r.resource).Limit >= before {
					t.Fatal("the limit is not in force")
				}
				if err := tc.do(c); err != nil {
					t.Fatal(err)
				}
				took := eventually(t, healedWithin+slack, "the limit is gone",
					func() bool { return readLimit(t, watch, r.resource).Limit == before })
				t.Logf("gone after %v", took.Round(time.Millisecond))
			})
		}
	}
}
