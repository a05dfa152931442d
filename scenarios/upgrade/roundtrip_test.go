package upgrade_test

import (
	"testing"

	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/upgrade"
)

func TestRoundTrip(t *testing.T) {
	both := upgrade.RoundTrip{From: "v2.14.9", To: "v2.15.3", Size: 3, Stores: []string{"a"}}
	enginetest.Check(t, both.Scenario())
}
