package bugs_test

import (
	"testing"

	"github.com/unibus/unibus/scenarios/internal/bugs"
)

func TestKnownBugsAreWellFormed(t *testing.T) {
	seen := map[string]bool{}
	for _, b := range bugs.Known() {
		if seen[b.ID] || len(b.Facts().Releases) == 0 || len(b.Signatures) == 0 {
			t.Errorf("%s is listed twice, or incomplete", b.ID)
		}
		seen[b.ID] = true
		for _, s := range b.Signatures {
			if err := s.Check(); err != nil || len(s.Text)+len(s.Errors)+len(s.Steps)+len(s.Logs) == 0 {
				t.Errorf("%s: the signature %+v is malformed, or has only a name (%v)", b.ID, s, err)
			}
		}
	}
}

func TestEveryPartOfASignatureCounts(t *testing.T) {
	s := bugs.Signature{Name: "a-b|c-d", Text: []string{"lost"}, Errors: []string{"disk", "full$"},
		Steps: []string{"kill"}, Features: []string{"^ttl$"}, Logs: []string{"reset STREAM"}}
	for name, change := range map[string]func(*bugs.Failure){
		"":          func(*bugs.Failure) {},
		"name":      func(f *bugs.Failure) { f.Name = "a-b-c" },
		"text":      func(f *bugs.Failure) { f.Text = "stalled" },
		"one error": func(f *bugs.Failure) { f.Errors = f.Errors[:1] },
		"stream":    func(f *bugs.Failure) { f.Stream = "T" },
		"steps":     func(f *bugs.Failure) { f.Steps = nil },
		"features":  func(f *bugs.Failure) { f.Features = []string{"no-ttl"} },
	} {
		f := bugs.Failure{Name: "a-b", Text: "S lost 7", Errors: []string{"n1: disk", "n2: full"},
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
		if b.In(build) != want {
			t.Errorf("%s: want %t", build, want)
		}
	}
	if b.Membershipd = true; !b.In("membershipd") {
		t.Error("membershipd has the bug")
	}
}
