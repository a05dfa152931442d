package membershipd

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
)

// unstarted returns a node that was never run, and its log.
func unstarted(t *testing.T, change func(*Config)) (*testNode, *bytes.Buffer, error) {
	t.Helper()
	var log bytes.Buffer
	c := DefaultConfig()
	c.Name, c.DataDir, c.ClusterPassFile = "n1", t.TempDir(), "/nowhere/pass"
	c.Routes, c.Log = []string{"n1:6222", "n2:6222", "n3:6222"}, slog.New(slog.NewTextHandler(&log, nil))
	c.TestCluster = true
	change(&c)
	d, err := newTestNode(c)
	return d, &log, err
}

func TestOnDamageSetsThePolicy(t *testing.T) {
	for _, tc := range []struct{ onDamage, onCorruption, want string }{
		{"rebuild", "repair", "repair"},
		{"stay-out", "repair", "halt"},
		{"ignore", "repair", "ignore"},
		{"stay-out", "", "halt"}, // a Config that does not come from DefaultConfig
		{"", "salvage", "salvage"},
		{"ignore", "halt", ""},
		{"mend", "repair", ""},
	} {
		d, _, err := unstarted(t, func(c *Config) { c.OnDamage, c.OnCorruption = tc.onDamage, tc.onCorruption })
		switch {
		case tc.want == "":
			if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "--on-damage") {
				t.Errorf("%+v: got %v", tc, err)
			}
		case err != nil:
			t.Errorf("%+v: %v", tc, err)
		case d.store.guard.Status().Policy != tc.want:
			t.Errorf("%+v: the policy is %q", tc, d.store.guard.Status().Policy)
		}
	}
}
