package bugs_test

import (
	"testing"

	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
)

func TestKnownBugsAreWellFormed(t *testing.T) {
	seen := map[string]bool{}
	for _, b := range bugs.Known() {
		if seen[b.ID] || len(b.Facts().Releases) == 0 || len(b.Signatures) == 0 {
			t.Errorf("%s is listed twice, or incomplete", b.ID)
		}
		seen[b.ID] = true
		for _, s := range b.Signatures {
			if err := s.Check(); err != nil || len(s.Text)+len(s.Errors)+len(s.Steps)+len(s.Logs)+len(s.InTurn) == 0 {
				t.Errorf("%s: the signature %+v is malformed, or has only a name (%v)", b.ID, s, err)
			}
		}
	}
}

func TestEveryPartOfASignatureCounts(t *testing.T) {
	s := bugs.Signature{Name: "a-b|c-d", Facts: []string{"acked|stored"}, MaxCount: 2,
		Text: []string{"lost"}, Errors: []string{"disk", "full$"},
		Steps: []string{"kill"}, Features: []string{"^ttl$"}, Logs: []string{"reset STREAM"}}
	for name, change := range map[string]func(*bugs.Failure){
		"":          func(*bugs.Failure) {},
		"name":      func(f *bugs.Failure) { f.Name = "a-b-c" },
		"facts":     func(f *bugs.Failure) { f.Facts = []string{"unacked"} },
		"count":     func(f *bugs.Failure) { f.Count = 3 },
		"text":      func(f *bugs.Failure) { f.Text = "stalled" },
		"one error": func(f *bugs.Failure) { f.Errors = f.Errors[:1] },
		"stream":    func(f *bugs.Failure) { f.Stream = "T" },
		"steps":     func(f *bugs.Failure) { f.Steps = nil },
		"features":  func(f *bugs.Failure) { f.Features = []string{"no-ttl"} },
	} {
		f := bugs.Failure{Name: "a-b", Facts: []string{"acked", "ttl"}, Count: 2,
			Text: "S lost 7", Errors: []string{"n1: disk", "n2: full"},
			Steps: []string{"pause on n1", "kill on n2"}, Features: []string{"ttl"}, Stream: "S",
			Logs: []string{"", "start\nreset S\n"}}
		if change(&f); s.Matches(f) != (name == "") {
			t.Errorf("with a change of %q, Matches is %t", name, s.Matches(f))
		}
	}
}

func TestBugsKeepToTheirReleases(t *testing.T) {
	b := bugs.Bug{ID: "6753"}
	for build, want := range map[string]bool{
		"nats-server@v2.10.29": false, "nats-server@v2.11.0": true, "nats-server@v2.11.2-dev": true,
		"nats-server@v2.11.2": false, "nats-server@v2.16.0-dev": false, "nats-server@": false, "membershipd": false,
	} {
		if b.AffectsBuild(build) != want {
			t.Errorf("%s: want %t", build, want)
		}
	}
	if b.Membershipd = true; !b.AffectsBuild("membershipd") {
		t.Error("membershipd has the bug")
	}
}

func TestALossIsKnownOnlyByItsTrigger(t *testing.T) {
	const lost = "Stream S [R3, file; after deletion ahead, restart] lost sequence 1, which nothing removed. "
	message := func(past, log string) bugs.Failure {
		return bugs.Failure{Name: "model-allows-acked-missing", Text: lost + "[the message; after " + past + "]",
			Logs: []string{log}, Steps: []string{"power-failure on n1"}}
	}
	commit := func(steps ...string) bugs.Failure {
		return bugs.Failure{Name: "raft-rules-commit-lost", Text: "n1 lost the committed entry", Steps: steps}
	}
	const hole = "Filestore [S] indexCacheBuf corrupt record state in 1: rl 0 "
	for want, all := range map[string][]bugs.Failure{
		"delete-ahead":  {message("deletion ahead, restart", "")},
		"power-hole":    {message("power failure, restart", hole)},
		"fsync-restart": {commit("1s fsync-error on n1", "2s power-failure on n2, n1")},
		"": {message("restart", hole), commit("1s fsync-error on n2", "2s power-failure on n1"),
			commit("2s fsync-error on n1", "1s power-failure on n1")},
	} {
		for _, f := range all {
			if got := bugs.Recognise("nats-server@v2.15.3", f); got != want {
				t.Errorf("%+v is known as %q, want %q", f, got, want)
			}
		}
	}
	if bugs.ExplainsFailure("mirror-start", "model-allows-acked-missing") {
		t.Error("a bug that damages a stream explains any loss")
	}
}

func TestSilencesAndResetsNeedTheirCircumstances(t *testing.T) {
	silence := bugs.Failure{Name: "requests-answered-no-answer",
		Text:     "actor-0 got no answer to its request on $JS.API.CONSUMER.MSG.NEXT.S3.C26 for 500 ms",
		Features: []string{"topology gateways", "small-route-pool"}}
	otherPool := silence
	otherPool.Features = silence.Features[:1]
	reset := bugs.Failure{Name: "no-replica-reset-replica-reset", Stream: "C5",
		Text: "n2 logged: [WRN] Resetting stream cluster state for 'BUS > C5'. The stream is C5 [R3, file, max_age, mirror].",
		Logs: []string{"[WRN] Error applying stream entries to 'BUS > C5': last sequence mismatch"}}
	otherReset := reset
	otherReset.Logs = []string{"[WRN] Error applying stream entries to 'BUS > C5': corrupt state file"}
	for _, c := range []struct {
		failure bugs.Failure
		want    string
	}{{silence, "gateway-reply"}, {otherPool, ""}, {reset, "mirror-start"}, {otherReset, ""}} {
		if got := bugs.Recognise("nats-server@v2.15.4", c.failure); got != c.want {
			t.Errorf("%+v is recognised as %q, want %q", c.failure, got, c.want)
		}
	}
}
