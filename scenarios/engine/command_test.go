package engine_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// Without NATS, make would repeat the run with the newest server.
func TestCommandNamesTheServerInGoMod(t *testing.T) {
	set := engine.Settings{Source: "/a/clone", Build: cluster.Build{Kind: cluster.Membershipd, Embeds: "v2.15.3"}}
	if got := set.Command("node-kill"); !strings.Contains(got, " NATS=v2.15.3") {
		t.Errorf("the command is %q", got)
	}
}
