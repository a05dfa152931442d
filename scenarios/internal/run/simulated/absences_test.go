//go:build long

package simulated_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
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
	byApp      = option{sets: "origin", stream: "subjects: [s.*]"}
	withTTL    = option{sets: "ttl", stream: "allow_msg_ttl: true", publish: ", ttl: 45s"}
	objects    = option{sets: "kind", stream: "kind: object-store"}
)

// settings are those that may excuse a missing message. A row of the table has one value of each.
var settings = [][]option{
	oneOf("retention", "retention: limits", "retention: workqueue", "retention: interest"),
	oneOf("limit", "max_msgs: -1", "max_msgs: 150", "max_bytes: 60000", "max_msgs_per_subject: 75"),
	oneOf("age", "max_age: 0", "max_age: 40s", "max_age: 70s", "max_age: 12h"),
	append(oneOf("ttl", "allow_msg_ttl: false", "allow_msg_ttl: true"), withTTL),
	append(oneOf("storage", "storage: file", "compression: s2"), inMemory),
	append(oneOf("replicas", "replicas: 3"), oneReplica),
	append(oneOf("origin", "mirror: {name: IN}", "sources: [{name: IN}]"), published, byApp),
}

// bucketSettings are those of buckets and object stores.
var bucketSettings = [][]option{
	append(oneOf("kind", "history: 1", "history: 5", "history: 1, limit_marker_ttl: 10s"), objects),
	oneOf("age", "ttl: 0s", "ttl: 25s", "ttl: 12h"),
	append(oneOf("storage", "storage: file"), inMemory),
	append(oneOf("replicas", "replicas: 3"), oneReplica),
}

func oneOf(setting string, values ...string) (all []option) {
	for _, v := range values {
		all = append(all, option{sets: setting, stream: v})
	}
	return all
}

// table returns rows among which each pair of values occurs.
func table(settings [][]option) []configuration {
	rng := rand.New(rand.NewPCG(*drawnSeed, 0))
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

// A trial is an experiment, and the failure that it must have; nil if it must pass.
type trial struct {
	file  string
	shows func(reports.ClaimResult) bool
}

// streamTrials gives the stream S the settings of a row. Its consumer is read at the end, unless it is to stall. The
// origin of a copy keeps messages only briefly, so the copy cannot get a lost one again.
func streamTrials(row configuration, writer string) map[string]trial {
	var stream, publish, origin, app string
	for _, o := range row {
		stream, publish = stream+", "+o.stream, publish+o.publish
	}
	to := "S"
	switch {
	case slices.Contains(row, byApp):
		to, publish = "CHAOS", ""
		ttl := ""
		if slices.Contains(row, withTTL) {
			ttl = "45s"
		}
		app = fmt.Sprintf("app: {go: %q, env: {TTL: %q}}\naim: false\n", writer, ttl)
	case !slices.Contains(row, published):
		to, origin = "IN", "{name: IN, subjects: [s.a, s.b], max_msgs: 10, allow_msg_ttl: true}, "
	}
	file := func(readers, faults string) string {
		return fmt.Sprintf(`%sstreams: [%s{name: S%s}]
consumers: [{stream: S, name: c}]
load: [{do: publish, to: %s, clients: 1, rate: 4, size: 300%s}%s]
faults: [{fault: wait, for: 15s}%s]
`, app, origin, stream, to, publish, readers, faults)
	}
	all := lossTrials(row, "S", func(faults string) string { return file("", faults) })
	// No limit or age of the table, but for 12h, keeps a message as long as this bound.
	stalls := func(length string) string {
		return file(", {do: consume, to: S/c, clients: 1}", fmt.Sprintf(
			", {fault: pause-consumer, target: S/c, pause: %s}, {fault: wait, for: %[1]s}", length)) +
			"checks: {longest_delivery_gap: 75s}\n"
	}
	all["short-stall"] = trial{file: stalls("10s")}
	all["long-stall"] = trial{stalls("90s"), func(r reports.ClaimResult) bool { return r.Claim.ID == "delivery-gap" }}
	return all
}

// bucketTrials gives the bucket or object store B the settings of a row.
func bucketTrials(row configuration) map[string]trial {
	var bucket string
	for _, o := range row {
		bucket += ", " + o.stream
	}
	stream, load := "KV_B", "key-value, keys: 20"
	if slices.Contains(row, objects) {
		stream, load = "OBJ_B", "objects"
	}
	all := lossTrials(row, stream, func(faults string) string {
		return fmt.Sprintf("buckets: [{name: B%s}]\nload: [{do: %s, to: B, rate: 3}]\nfaults: [{fault: wait, for: 15s}%s]\n",
			bucket, load, faults)
	})
	delete(all, "one") // its bit would be in a revision that was replaced
	return all
}

// lossTrials has no fault, harmless ones, and those that take messages from one replica and from all. No fault takes
// one from a single replica in memory: the node gets it again.
func lossTrials(row configuration, stream string, file func(faults string) string) map[string]trial {
	leader := "leader of " + stream
	harmless := fmt.Sprintf(", {fault: pause, target: %s, for: 3s}", leader)
	if !slices.Contains(row, inMemory) || !slices.Contains(row, oneReplica) {
		harmless += fmt.Sprintf(", {fault: kill, target: %s, for: 1s}", leader)
	}
	trials := map[string]trial{"none": {file: file("")}, "harmless": {file: file(harmless)}}
	if slices.Contains(row, inMemory) {
		trials["all"] = trial{file(", {fault: kill, target: all, for: 1s}"), showsLoss}
		return trials
	}
	one, all := "follower of "+stream, "all"
	if slices.Contains(row, oneReplica) {
		one, all = leader, leader
	}
	const damage = ", {fault: damage, target: %s, stream: %s, how: %s, position: %g, graceful: true, for: 1s}"
	// S has about 85 messages by then, so the bit is in the payload of the second. A node would notice a wrong length
	// at its start, and get the messages again.
	trials["one"] = trial{file(fmt.Sprintf(damage, one, stream, "bit-flip", 1.9)), showsLoss}
	trials["all"] = trial{file(fmt.Sprintf(damage, all, stream, "truncate", 50.0)), showsLoss}
	return trials
}

// TestNoSettingHidesALoss plays the trials of each row. A stalled consumer must show too.
func TestNoSettingHidesALoss(t *testing.T) {
	writer, err := filepath.Abs("testdata/writer")
	must(t, err)
	streams, buckets := table(settings), table(bucketSettings)
	if !*allPairs {
		ofApp := slices.IndexFunc(streams, func(row configuration) bool { return slices.Contains(row, byApp) })
		ofClients := slices.IndexFunc(streams, func(row configuration) bool { return !slices.Contains(row, byApp) })
		streams, buckets = []configuration{streams[ofApp], streams[ofClients]}, buckets[:1]
	}
	sim := newPlayer(t)
	for i, row := range streams {
		sim.try(t, fmt.Sprint("stream", i), streamTrials(row, writer))
	}
	for i, row := range buckets {
		sim.try(t, fmt.Sprint("bucket", i), bucketTrials(row))
	}
}

func (p player) try(t *testing.T, row string, trials map[string]trial) {
	for name, x := range trials {
		t.Run(row+"/"+name, func(t *testing.T) {
			t.Parallel()
			switch proof, _ := p.play(t, x.file, *drawnSeed); {
			case x.shows == nil && proof.Status != reports.StatusPass:
				t.Errorf("false alarm: %s\n%s", proof.Why, x.file)
			case x.shows != nil && !slices.ContainsFunc(proof.Failed(), x.shows):
				t.Errorf("missed: %s: %s\n%s", proof.Status, proof.Why, x.file)
			}
		})
	}
}

// showsLoss includes a stream that stays down: so does one whose replicas all end before their Raft snapshot.
func showsLoss(r reports.ClaimResult) bool {
	return r.Claim.Spec.Harm(r.Result) == check.HarmLost || slices.Contains([]string{check.CodeBehind,
		check.CodeReplicaDamaged, check.CodeReplicasDiffer, check.CodeNotConverged}, r.Result.Code)
}
