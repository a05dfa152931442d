//go:build long

package simulated_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

var allPairs = flag.Bool("all-pairs", false, "play the whole table of settings, and not only its first rows")

var (
	inMemory   = option{sets: "storage", stream: "storage: memory"}
	oneReplica = option{sets: "replicas", stream: "replicas: 1"}
	published  = option{sets: "origin", stream: "subjects: [s.a, s.b]"}
)

// settings are those that may excuse a missing message. A row of the table has one value of each.
var settings = [][]option{
	oneOf("retention", "retention: limits", "retention: workqueue", "retention: interest"),
	oneOf("limit", "max_msgs: -1", "max_msgs: 150", "max_bytes: 60000", "max_msgs_per_subject: 75"),
	oneOf("age", "max_age: 0", "max_age: 40s", "max_age: 70s", "max_age: 12h"),
	append(oneOf("ttl", "allow_msg_ttl: false", "allow_msg_ttl: true"),
		option{sets: "ttl", stream: "allow_msg_ttl: true", publish: ", ttl: 45s"}),
	append(oneOf("storage", "storage: file", "compression: s2"), inMemory),
	append(oneOf("replicas", "replicas: 3"), oneReplica),
	append(oneOf("origin", "mirror: {name: IN}", "sources: [{name: IN}]"), published),
}

func oneOf(setting string, values ...string) (all []option) {
	for _, v := range values {
		all = append(all, option{sets: setting, stream: v})
	}
	return all
}

// table returns rows among which each pair of values occurs.
func table(rng *rand.Rand) []configuration {
	rows := packed(pairs(slices.Concat(settings...), rng))
	for i := range rows {
		for _, values := range settings {
			if o := values[rng.IntN(len(values))]; rows[i].takes(o) {
				rows[i] = append(rows[i], o)
			}
		}
	}
	return rows
}

// rowFile gives the stream S the settings of a row. Its consumer is read at the end. The origin of a copy keeps
// messages only briefly, so the copy cannot get a lost one again.
func rowFile(row configuration, fault string) string {
	var stream, publish string
	for _, o := range row {
		stream, publish = stream+", "+o.stream, publish+o.publish
	}
	to, origin := "S", ""
	if !slices.Contains(row, published) {
		to, origin = "IN", "{name: IN, subjects: [s.a, s.b], max_msgs: 10, allow_msg_ttl: true}, "
	}
	return fmt.Sprintf(`streams: [%s{name: S%s}]
consumers: [{stream: S, name: c}]
load: [{do: publish, to: %s, clients: 1, rate: 4, size: 300%s}]
faults: [{fault: wait, for: 15s}%s]
`, origin, stream, to, publish, fault)
}

// harmless are faults that S must survive.
func harmless(row configuration) string {
	const pause = ", {fault: pause, target: leader of S, for: 3s}"
	if slices.Contains(row, inMemory) && slices.Contains(row, oneReplica) {
		return pause
	}
	return pause + ", {fault: kill, target: leader of S, for: 1s}"
}

// losses are the faults that take messages from S. No fault takes one from a single replica in memory: the node
// gets it again.
func losses(row configuration) map[string]string {
	if slices.Contains(row, inMemory) {
		return map[string]string{"all": ", {fault: kill, target: all, for: 1s}"}
	}
	one, all := "follower of S", "all"
	if slices.Contains(row, oneReplica) {
		one, all = "leader of S", "leader of S"
	}
	const damage = ", {fault: damage, target: %s, stream: S, how: %s, position: %g, graceful: true, for: 1s}"
	// S has about 85 messages by then, so the bit is in the payload of the second. A node would notice a wrong length
	// at its start, and get the messages again.
	return map[string]string{"one": fmt.Sprintf(damage, one, "bit-flip", 1.9),
		"all": fmt.Sprintf(damage, all, "truncate", 50.0)}
}

// TestNoSettingHidesALoss plays each row without a fault, with harmless ones, and with messages taken from one
// replica and from all.
func TestNoSettingHidesALoss(t *testing.T) {
	rows := table(rand.New(rand.NewPCG(*drawnSeed, 0)))
	if !*allPairs {
		rows = rows[:2]
	}
	sim := newPlayer(t)
	for i, row := range rows {
		for name, fault := range map[string]string{"none": "", "harmless": harmless(row)} {
			t.Run(fmt.Sprint(i, "/", name), func(t *testing.T) {
				t.Parallel()
				if p, _ := sim.play(t, rowFile(row, fault), *drawnSeed); p.Status != reports.StatusPass {
					t.Errorf("false alarm: %s\n%s", p.Why, rowFile(row, fault))
				}
			})
		}
		for name, fault := range losses(row) {
			t.Run(fmt.Sprint(i, "/", name), func(t *testing.T) {
				t.Parallel()
				if p, _ := sim.play(t, rowFile(row, fault), *drawnSeed); !slices.ContainsFunc(p.Failed(), showsLoss) {
					t.Errorf("missed loss: %s: %s\n%s", p.Status, p.Why, rowFile(row, fault))
				}
			})
		}
	}
}

// showsLoss includes a stream that stays down: so does one whose replicas all end before their Raft snapshot.
func showsLoss(r reports.ClaimResult) bool {
	return slices.Contains([]string{check.CodeAckedMissing, check.CodeExpiredEarly, check.CodeSkipped, check.CodeBehind,
		check.CodeSequenceGap, check.CodeStreamGone, check.CodeStreamReset, check.CodeReplicaDamaged,
		check.CodeReplicasDiffer, check.CodeNotConverged}, r.Result.Code)
}
