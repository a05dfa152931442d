//go:build long

package simulated_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

var (
	drawn     = flag.Int("configurations", 0, "how many pairs of options to draw, each for a stream of its own")
	drawnSeed = flag.Uint64("configurations-seed", 1, "the `seed` of the configurations and their runs")
	drawnOn   = flag.String("configurations-on", "cluster: {size: 1}", "the cluster and the faults, as in a file")
)

// An option is one setting of a stream, its consumer, its copy or their clients. @ stands for the stream's
// name. Options that share a word of sets do not go together.
type option struct{ sets, stream, consumer, publish, consume, copy string }

var (
	workQueue = option{sets: "retention policy acks replicas copy", stream: "retention: workqueue"}
	interest  = option{sets: "retention replicas", stream: "retention: interest"}
	shortAge  = option{sets: "age", stream: "max_age: 8s"}
	shortTTL  = option{sets: "ttl", stream: "allow_msg_ttl: true", publish: "ttl: 6s"}
	rollUpAll = option{sets: "rollup headers", stream: "allow_rollup_hdrs: true", publish: "headers: {Nats-Rollup: all}"}
)

// Limits come in two sizes: one that a run reaches, and one that it does not.
var options = []option{
	workQueue, interest, shortAge, shortTTL,
	{sets: "msgs", stream: "max_msgs: 20"},
	{sets: "msgs", stream: "max_msgs: 5000"},
	{sets: "bytes", stream: "max_bytes: 4000"},
	{sets: "bytes", stream: "max_bytes: 2097152"},
	{sets: "age", stream: "max_age: 1h"},
	{sets: "subject", stream: "max_msgs_per_subject: 1"},
	{sets: "subject", stream: "max_msgs_per_subject: 12"},
	{sets: "discard", stream: "discard: new"},
	{sets: "discard subject", stream: "discard: new, discard_new_per_subject: true, max_msgs_per_subject: 20"},
	{sets: "storage", stream: "storage: memory"},
	{sets: "storage", stream: "compression: s2"},
	{stream: "max_msg_size: 2048, max_consumers: 5"},
	{stream: "duplicate_window: 1s"},
	{stream: "first_seq: 1000"},
	{stream: "allow_direct: true, allow_atomic: true"},
	{sets: "rollup ttl schedules", stream: "deny_delete: true, deny_purge: true"},
	{sets: "rollup headers", stream: "allow_rollup_hdrs: true", publish: "headers: {Nats-Rollup: sub}"},
	rollUpAll,
	{sets: "ttl headers", stream: "allow_msg_ttl: true", publish: "headers: {Nats-TTL: never}"},
	{sets: "ttl", stream: "allow_msg_ttl: true, subject_delete_marker_ttl: 5s"},
	{sets: "schedules discard", stream: "allow_msg_schedules: true"},
	{sets: "filter", stream: `subject_transform: {src: "@.>", dest: "new.@.>"}`},
	{stream: `republish: {src: ">", dest: "again.>"}`},
	{sets: "copy", copy: "mirror: {name: @}"},
	{sets: "copy", copy: "sources: [{name: @}], max_msgs: 30"},
	{sets: "id", publish: "no_id: true"},
	{sets: "id", publish: "repeat: 0.3"},
	{sets: "acks pending deliver wait answer priority", consumer: "ack_policy: none"},
	{sets: "acks priority", consumer: "ack_policy: all"},
	{sets: "policy", consumer: "deliver_policy: new"},
	{sets: "policy", consumer: "deliver_policy: last"},
	{sets: "policy filter", consumer: `deliver_policy: last_per_subject, filter_subject: "@.>"`},
	{sets: "policy", consumer: "deliver_policy: by_start_sequence, opt_start_seq: 5"},
	{sets: "policy", consumer: `deliver_policy: by_start_time, opt_start_time: "1999-01-01T00:00:00Z"`},
	{sets: "filter", consumer: `filter_subject: "@.a"`},
	{sets: "filter", consumer: `filter_subjects: ["@.a", "@.b"]`},
	{sets: "deliver backoff", consumer: "max_deliver: 1"},
	{sets: "deliver", consumer: "max_deliver: 3"},
	{sets: "wait", consumer: "ack_wait: 2s"},
	{sets: "wait backoff", consumer: "backoff: [1s, 2s]"},
	{sets: "pending", consumer: "max_ack_pending: 1"},
	{consumer: "headers_only: true"},
	{consumer: "replay_policy: original"},
	{consumer: "mem_storage: true"},
	{sets: "replicas", consumer: "num_replicas: 1"},
	{sets: "inactive", consumer: "inactive_threshold: 10m"},
	{sets: "inactive", consumer: "inactive_threshold: 20s"},
	{sets: "pull", consumer: "max_batch: 2, max_expires: 500ms, max_waiting: 8"},
	{sets: "pull priority", consumer: `deliver_subject: "to.@", flow_control: true, idle_heartbeat: 1s`},
	{sets: "pull priority", consumer: `deliver_subject: "to.@", deliver_group: all, rate_limit_bps: 10000000`},
	{sets: "priority", consumer: "priority_policy: pinned_client, priority_groups: [a], priority_timeout: 5s"},
	{sets: "priority", consumer: "priority_policy: overflow, priority_groups: [a]"},
	{sets: "answer", consume: "nak: 0.2, term: 0.1"},
	{sets: "answer", consume: "ignore: 0.1"},
	{consume: "takes: 500ms"},
}

func (o option) String() string {
	return "{" + o.stream + o.consumer + o.publish + o.consume + o.copy + "}"
}

// configuration is the options of one stream.
type configuration []option

func (c configuration) takes(o option) bool {
	return !slices.ContainsFunc(c, func(has option) bool {
		return has == o || slices.ContainsFunc(strings.Fields(o.sets), func(word string) bool {
			return slices.Contains(strings.Fields(has.sets), word)
		})
	})
}

// expires reports whether no message need be left at the end. If each one also replaces the one before, NATS
// promises none for long enough.
func (c configuration) expires() bool {
	return slices.Contains(c, shortAge) || slices.Contains(c, shortTTL)
}

// pairs lists all that go together, shuffled.
func pairs(options []option, rng *rand.Rand) (all []configuration) {
	for i, a := range options {
		for _, b := range options[:i] {
			if (configuration{a}).takes(b) {
				all = append(all, configuration{a, b})
			}
		}
	}
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// packed returns few configurations that have all pairs among them.
func packed(pairs []configuration) (all []configuration) {
	for _, pair := range pairs {
		lacks := func(c configuration) configuration {
			return slices.DeleteFunc(slices.Clone(pair), func(o option) bool { return slices.Contains(c, o) })
		}
		if slices.ContainsFunc(all, func(c configuration) bool { return len(lacks(c)) == 0 }) {
			continue
		}
		i := slices.IndexFunc(all, func(c configuration) bool {
			return !slices.ContainsFunc(lacks(c), func(o option) bool { return !c.takes(o) })
		})
		if i < 0 {
			i, all = len(all), append(all, nil)
		}
		all[i] = append(all[i], lacks(all[i])...)
	}
	return all
}

// fileOf has the streams S0, S1 and so on, each with a publisher and the consumer c.
func fileOf(all []configuration) string {
	var streams, consumers, load string
	for i, c := range all {
		entry := func(head string, of func(option) string) string {
			for _, o := range c {
				head = strings.TrimSuffix(head+", "+of(o), ", ")
			}
			return strings.ReplaceAll("\n- {"+head+"}", "@", fmt.Sprint("S", i))
		}
		streams += entry("name: @, subjects: [@.a, @.b, @.c]", func(o option) string { return o.stream })
		if slices.ContainsFunc(c, func(o option) bool { return o.copy != "" }) {
			streams += entry("name: @-copy", func(o option) string { return o.copy })
		}
		consumers += entry("stream: @, name: c", func(o option) string { return o.consumer })
		load += entry("do: publish, to: @, clients: 1, rate: 3", func(o option) string { return o.publish })
		load += entry("do: consume, to: @/c, clients: 1", func(o option) string { return o.consume })
	}
	return *drawnOn + "\nstreams:" + streams + "\nconsumers:" + consumers + "\nload:" + load + "\n"
}

// TestEveryOptionIsJudged gives nats-server each option alone and with each other one. No claim may
// fail, and a planted loss must show in each stream and consumer.
func TestEveryOptionIsJudged(t *testing.T) {
	const streamsInARun = 20
	all := pairs(options, rand.New(rand.NewPCG(*drawnSeed, 0)))
	if *drawn > 0 {
		all = all[:min(*drawn, len(all))]
	} else {
		all = append(packed(all), slices.Collect(slices.Chunk(configuration(options), 1))...)
	}
	sim := newPlayer(t)
	for some := range slices.Chunk(all, streamsInARun) {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			proof, bundleDir := sim.play(t, fileOf(some), *drawnSeed)
			h, err := bundle.ReadHistory(bundleDir)
			must(t, err)
			var held []check.Spec
			for _, r := range proof.Claims {
				if r.Satisfied {
					held = append(held, r.Claim.Spec)
				} else {
					t.Errorf("alarm: %s: %s %v", r.Claim.ID, r.Result.Reason, r.Result.Witnesses[:min(1, len(r.Result.Witnesses))])
				}
			}
			if proof.Status != reports.StatusPass {
				t.Errorf("%s: %.400s\n%s", proof.Status, proof.Why, bundleDir)
			}
			detected := map[string]bool{}
			for _, o := range check.TestObjects(held, h) {
				detected[o.Object] = o.Claim >= 0
			}
			for i, c := range some {
				name := fmt.Sprint("S", i)
				if detected[name] && (detected[name+"/c"] || owesNoDelivery(h, name, c)) && missesOldest(*h, name, c) {
					continue
				}
				t.Logf("unseen: a loss in %s (seen: %t), in its consumer (%t), or of its oldest message: %v", name, detected[name],
					detected[name+"/c"], c)
				// Under faults NATS promises some consumers no delivery. The status says whether that explains it.
				if *drawn == 0 && !c.expires() || len(c) <= 2 && !detected[name] {
					t.Fail()
				}
			}
		})
	}
}

// owesNoDelivery reports whether each message replaced all others at once, and the consumer's filter
// leaves out the last one.
func owesNoDelivery(h *history.History, stream string, c configuration) bool {
	var last string
	for _, op := range h.Ops {
		if op.Target == stream && op.Kind == history.Publish && op.Outcome == history.OK && !op.Dup {
			last = strings.Replace(op.Key, stream, "@", 1)
		}
	}
	return slices.Contains(c, rollUpAll) && slices.ContainsFunc(c, func(o option) bool {
		return o.sets == "filter" && o.consumer != "" && !strings.Contains(o.consumer, last)
	})
}

// missesOldest reports whether the loss of the message next to a limit shows. One that may just have
// expired, or have been consumed, is left alone.
func missesOldest(h history.History, stream string, c configuration) bool {
	if c.expires() || slices.Contains(c, workQueue) || slices.Contains(c, interest) {
		return true
	}
	var last history.Drain
	for _, d := range h.Drains {
		if d.Target == stream {
			last = d
		}
	}
	items := slices.DeleteFunc(slices.Clone(h.Items), func(it history.Item) bool { return it.Target != stream })
	last.Items--
	h.Items, h.Drains = items[len(items)-last.Items:], []history.Drain{last}
	return check.Judge(check.StreamAccounting{Target: stream, AsConfigured: true}, &h).Code == check.CodeAckedMissing
}
