//go:build long

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/reports/render"
)

// typicalMistakes lists the values of MISTAKE in testdata/mistakes, and what the summary must begin with. Where several
// default faults expose a mistake, the regular expression for the fault allows each.
var typicalMistakes = []struct{ name, code, fault string }{
	{"acks-after-failed-write", "effect-missing", `cut-app\[db]`},
	{"acks-before-commit", "effect-missing", `kill-after-ack\[biller]`},
	{"acks-after-failed-publish", "effect-missing", `drop-publish\[worker]`},
	// A crash after one message's ack also comes before the ack of the next message, if the biller has that already.
	{"deduplicates-in-memory", "effect-repeated", `kill-(before|after)-ack\[biller]`},
	{"is-not-idempotent", "effect-repeated", `kill-(before|after)-ack\[biller]`},
	{"skips-redeliveries", "effect-missing", `kill-.*\[biller]`},
	{"publishes-without-outbox", "effect-missing", `kill-.*\[worker]`},
	{"result-without-id", "effect-repeated", `kill-.*\[worker]`},
	{"retries-without-id", "retry-without-id", `drop-publish-ack\[api]`},
	{"retries-with-new-id", "retry-with-new-id", `drop-publish-ack\[api]`},
	{"ignores-publish-error", "publish-lost", `drop-publish\[api]`},
	{"answers-before-publishing", "publish-lost", `kill-.*\[api]`},
	{"gives-up-reconnecting", "never-reconnected", `cut-app\[api]`},
}

// TestTypicalMistakes tests a Compose project as a new user would: with 'chaos init', a driver and a verify command.
// With -all-causes it runs every mistake on three seeds and the correct application on ten, which takes over an
// hour. Otherwise it runs the first mistake once.
func TestTypicalMistakes(t *testing.T) {
	if installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); installed == nil ||
		docker.Available(t.Context()) != nil {
		t.Skip("needs Docker, Compose and Debian's package postgresql")
	}
	t.Parallel()
	dir := t.TempDir()
	const setUp = `example=scenarios/experiment/examples/compose
cp $example/Dockerfile cmd/chaos/testdata/mistakes/compose.yaml "$0"
$example/build.sh "$0"
CGO_ENABLED=0 go build -trimpath -o "$0/orders" ./cmd/chaos/testdata/mistakes
cd "$0"
"$1" init
cat >>chaos.yaml <<'END'
drive: {http: 'POST http://api:8080/orders/${ID}'}
verify: {in: db, run: psql -U postgres -Atc 'select id from bookings'}
END`
	if r := executeWithin(t, runBound, "../..", "sh", nil, "-ec", setUp, dir, binary(t)); r.code != 0 {
		t.Fatalf("set the project up: %s%s", r.out, r.err)
	}
	run := func(t *testing.T, mistake string, seed int) said {
		t.Parallel()
		return executeWithin(t, runBound, dir, binary(t), append(os.Environ(), "MISTAKE="+mistake),
			"run", "chaos.yaml", "--seed", strconv.Itoa(seed), "--json", "--out", t.ArtifactDir())
	}
	mistakes, seedsPerMistake, correctSeeds := typicalMistakes[:1], 1, 0
	if *allCauses {
		mistakes, seedsPerMistake, correctSeeds = typicalMistakes, 3, 10
	}
	for seed := 1; seed <= seedsPerMistake; seed++ {
		for _, m := range mistakes {
			t.Run(fmt.Sprintf("%s/%d", m.name, seed), func(t *testing.T) {
				d := firstFailure(t, run(t, m.name, seed))
				t.Logf("%s; fault: %s", d.Code, d.Fault)
				if d.Code != m.code || !regexp.MustCompile("^"+m.fault).MatchString(d.Fault) {
					t.Errorf("want %s with the fault %s, got:\n%s", m.code, m.fault, render.DiagnosisText(d))
				}
			})
		}
	}
	for seed := 1; seed <= correctSeeds; seed++ {
		t.Run(fmt.Sprintf("correct/%d", seed), func(t *testing.T) {
			if r := run(t, "", seed); r.code != 0 {
				t.Errorf("exit %d:\n%s%s", r.code, r.out, r.err)
			}
		})
	}
}
