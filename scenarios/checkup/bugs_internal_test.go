package checkup

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/knownbugs"
)

// onRelease is a server of a cluster with the plain streams A and B.
func onRelease(version string) *snapshot {
	s := &snapshot{Access: serversAccess, Nodes: []node{{JS: &jsz{}}}}
	s.Nodes[0].Name, s.Nodes[0].Version, s.Nodes[0].Cluster.Name = "n1", version, "c"
	for _, name := range []string{"A", "B"} {
		config := streamConfig{Name: name, Replicas: 3, Storage: "file"}
		s.Streams = append(s.Streams, stream{streamInfo: streamInfo{Config: config}})
	}
	return s
}

func TestKnownBugs(t *testing.T) {
	compress := func(s *snapshot) { s.Streams[1].Config.Compression = "s2" }
	greeting := func(s *snapshot) { s.Access, s.Streams, s.Nodes[0].JS = greetingAccess, nil, nil }
	for _, c := range []struct {
		name, version string
		change        func(*snapshot)
		severity      Severity // "" for no finding
		says, omits   string
	}{
		{"lost consumers", "2.12.5", nil, Critical, "; 2.12.6 is a smaller step", "track-record"},
		{"their fix", "2.12.6", nil, Warning, "upgrade to 2.14.10", "7939"},
		{"a candidate of the fix", "2.12.6-RC.1", nil, Critical, "a released version", ""},
		{"a vendor's build", "2.12.6-fips", nil, Warning, "", "a released version"},
		{"a feature unused", "2.14.2", nil, Warning, "", "8312"},
		{"a feature used", "2.14.2", compress, Critical, "unreadable (B); fixed in 2.14.3", ""},
		{"used on other servers", "2.14.2", func(s *snapshot) {
			compress(s)
			s.Streams[1].ReportedReplicas = []replica{{Node: "n2"}}
		}, Warning, "", "8312"},
		{"two features in two streams", "2.14.2", func(s *snapshot) {
			s.Streams[0].Config.Retention, s.Streams[1].Config.AllowSchedules = "workqueue", true
		}, Warning, "", "8423"},
		{"a filtered source of a work queue", "2.14.3", func(s *snapshot) {
			s.Streams[0].Config.Retention = "workqueue"
			s.Streams[0].Consumers = []consumerInfo{{Config: consumerConfig{AckPolicy: "flow_control", Filter: "a"}}}
		}, Critical, "8431", ""},
		{"no list of streams", "2.14.2", greeting, Warning, "critical if you use compression", ""},
		{"replicas are presumed", "2.10.22", greeting, Critical, "track-record --bug 6888 --version v2.10.22", ""},
		{"encryption", "2.11.5", nil, Warning, "critical if you use encryption at rest", ""},
		{"an advisory", "2.14.2", func(s *snapshot) { s.Nodes[0].Websocket.Port = 443 }, Critical, "2026-27", ""},
		{"the next release is worse", "2.12.4", func(s *snapshot) {
			s.Nodes[0].Leaf.Port, s.Streams[0].Config.MaxMsgsPer = 7422, 1
		}, Critical, "; 2.12.11 is a smaller step", ""},
		{"no JetStream", "2.14.6", func(s *snapshot) { s.Streams, s.Nodes[0].JS = nil, nil }, "", "", "bug"},
		{"only what cannot be seen", "2.15.3", greeting, "", "bugs of 2.15.3 related to atomic batches, compression", ""},
		{"the newest of a line", "2.14.11", nil, "", "", "bug"},
		{"beyond it", "2.14.12", nil, "", "a newer version of chaos", ""},
		{"before the table", "2.8.4", nil, Warning, "2.10.0 or later", ""},
		{"no version", "main", nil, "", "a released version", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := onRelease(c.version)
			if c.change != nil {
				c.change(s)
			}
			f := append(knownBugs(s), Finding{})[0]
			text := fmt.Sprint(f, s.skipped())
			if f.Severity != c.severity || !strings.Contains(text, c.says) ||
				c.omits != "" && strings.Contains(text, c.omits) {
				t.Errorf("want %q with %q and without %q: %s", c.severity, c.says, c.omits, text)
			}
		})
	}
}

func TestKnownBugsNameOnlyTheirStreams(t *testing.T) {
	s := onRelease("2.15.3")
	s.Streams[1].Config.Compression = "s2"
	if found := knownBugs(s); len(found) != 1 || !slices.Equal(found[0].Assets, []Asset{{Stream: "B"}}) {
		t.Errorf("finds %+v", found)
	}
}

func TestAdvisedReleasesAreBetter(t *testing.T) {
	for _, name := range knownbugs.Releases() {
		s, v := onRelease(name), release.Parse(name)
		for _, found := range knownBugs(s) {
			f, advised := s.versionGroup(name), release.Parse(strings.TrimPrefix(found.Fix, "upgrade to "))
			bad := func(t threat) bool { return t.critical() || t.Affects(v.Release) }
			if advised.Release == "" || slices.ContainsFunc(f.threats(advised), bad) {
				t.Errorf("%s: %s", name, found.Fix)
			}
		}
	}
}

func TestTableOfBugsUsesKnownWords(t *testing.T) {
	used := map[string]bool{}
	for _, b := range knownbugs.All() {
		if _, err := ParseSeverity(b.Severity); err != nil && b.Severity != "" {
			t.Errorf("%s: %v", b.ID, err)
		}
		for _, word := range b.Needs {
			if used[word] = true; features[word].name == "" {
				t.Errorf("%s needs %q, which is no feature", b.ID, word)
			}
		}
	}
	for _, symptom := range knownbugs.Symptoms() {
		for _, words := range symptom.Bugs {
			for _, word := range words {
				used[word] = true
			}
		}
	}
	for word := range features {
		if !used[word] {
			t.Errorf("no bug needs %q", word)
		}
	}
}
