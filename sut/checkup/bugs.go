package checkup

import (
	"fmt"
	"slices"

	"golang.org/x/mod/semver"
)

// bug is a published bug of nats-server that loses data, and that a release has fixed. Bugs without
// a fix are not here: nobody could act on them.
type bug struct {
	loses    string
	link     string
	releases []span
	severity Severity
	only     func(*stream) bool // it concerns only such streams; nil for all
}

// span is a range of releases: from the first that has a bug to the first of the same line without.
type span struct{ from, fixed string }

// newestKnown is the newest release that the list was compared with.
const newestKnown = "v2.15.3"

const upstream = "https://github.com/nats-io/nats-server/"

// bugs were taken from the track record of this project (package regress) and from the fixes that
// nats-server's release notes name. Their ranges come from its history.
var bugs = []bug{
	{loses: "a replicated stream vanishes when servers are killed and restarted", link: "issues/6888",
		releases: []span{{"v2.10.17", "v2.10.23"}}, severity: Critical},
	{loses: "replicas of a key-value bucket diverge after a kill", link: "issues/5644",
		releases: []span{{"v2.10.17", "v2.12.0"}}, severity: Critical}, // rarer in 2.10.29 and 2.11.17
	{loses: "two clients update the same revision of a key, and one update is lost", link: "issues/4320",
		releases: []span{{"v2.9.20", "v2.9.25"}}, severity: Critical},
	{loses: "a new stream that was edited is deleted when all servers are killed", link: "pull/7540",
		releases: []span{{"v2.12.1", "v2.12.3"}}, severity: Critical},
	{loses: "a server that was paused drops messages", link: "pull/7594",
		releases: []span{{"v2.12.0", "v2.12.3"}}, severity: Critical},
	{loses: "a server that catches up drops what the others have committed", link: "pull/7424",
		releases: []span{{"v2.11.9", "v2.11.11"}, {"v2.12.0", "v2.12.1"}}, severity: Critical},
	{loses: "a stream with a first sequence of its own is empty after a restart", link: "pull/6753",
		releases: []span{{"v2.10.0", "v2.10.28"}, {"v2.11.0", "v2.11.2"}}, severity: Critical,
		only: func(st *stream) bool { return st.Config.FirstSeq > 1 }},
	{loses: "a partial purge of a compressed stream makes messages unreadable", link: "pull/8312",
		releases: []span{{"v2.10.0", "v2.12.12"}, {"v2.14.0", "v2.14.3"}}, severity: Critical,
		only: func(st *stream) bool { return st.Config.Compression != "" && st.Config.Compression != "none" }},
	{loses: "a consumer that ends early deletes messages that others have not acknowledged",
		link: "releases/tag/v2.15.3", severity: Warning,
		releases: []span{{"v2.11.12", "v2.12.0"}, {"v2.12.4", "v2.14.10"}, {"v2.15.0", "v2.15.3"}},
		only:     func(st *stream) bool { return st.Config.Retention == "interest" }},
	{loses: "a user can delete streams without permission, by the reply subject of a request",
		link: "releases/tag/v2.15.3", releases: []span{{"v2.2.0", "v2.14.10"}, {"v2.15.0", "v2.15.3"}}, severity: Warning},
	{loses: "a kill during a partial purge loses messages that should stay", link: "pull/7627",
		releases: []span{{"v2.9.0", "v2.11.12"}, {"v2.12.0", "v2.12.3"}}, severity: Warning},
	{loses: "a server deletes its streams if a snapshot of the meta group is damaged", link: "issues/7556",
		releases: []span{{"v2.9.0", "v2.14.0"}}, severity: Note},
}

// fixedIn returns the release that fixes the bug for those who run version, or "" if it has not the
// bug.
func (b bug) fixedIn(version string) string {
	for _, s := range b.releases {
		if semver.Compare(version, s.from) >= 0 && semver.Compare(version, s.fixed) < 0 {
			return s.fixed
		}
	}
	return ""
}

// KnownBugs returns links to the bugs that lose data in a release, such as "v2.10.22".
func KnownBugs(version string) []string {
	var links []string
	for _, b := range bugs {
		if b.fixedIn(version) != "" {
			links = append(links, upstream+b.link)
		}
	}
	return links
}

// knownBugs has one finding for each release that runs.
func knownBugs(s *snapshot) []Finding {
	var out []Finding
	for _, v := range s.versions() {
		var found []bug
		f := Finding{Severity: Note}
		for _, b := range bugs {
			fixed := b.fixedIn("v" + v)
			if fixed == "" || b.only != nil && !s.hasStream(b.only) {
				continue
			}
			if b.severity.AtLeast(f.Severity) {
				f.Severity = b.severity
			}
			found = append(found, b)
			f.Evidence = append(f.Evidence, fmt.Sprintf("%s; fixed in %s: %s", b.loses, fixed[1:], upstream+b.link))
		}
		if len(found) > 0 {
			known := count(len(found), "known bug that loses data", "known bugs that lose data")
			f.Problem = "nats-server " + v + " has " + known
			f.Fix = "upgrade to " + freeOf(found, "v"+v)[1:] + " or later"
			out = append(out, f)
		}
	}
	return out
}

// freeOf returns the first release from version on that has none of the bugs.
func freeOf(found []bug, version string) string {
	for {
		before := version
		for _, b := range found {
			if fixed := b.fixedIn(version); fixed != "" {
				version = fixed
			}
		}
		if version == before {
			return version
		}
	}
}

func (s *snapshot) hasStream(f func(*stream) bool) bool {
	return slices.ContainsFunc(s.Streams, func(st stream) bool { return f(&st) })
}

// versions lists the releases that run, the oldest first.
func (s *snapshot) versions() []string {
	var out []string
	for _, n := range s.Nodes {
		if !slices.Contains(out, n.Version) {
			out = append(out, n.Version)
		}
	}
	slices.SortFunc(out, func(a, b string) int { return semver.Compare("v"+a, "v"+b) })
	return out
}
