package checkup

import (
	"cmp"
	"fmt"
	"slices"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/knownbugs"
)

var releaseChecks = []check{
	{
		id: "known-bugs", needs: greetingAccess, judge: knownBugs,
	},
}

// bugsOf leaves out bugs without a fix: no upgrade would help.
func bugsOf(v release.Version) []knownbugs.Bug {
	return slices.DeleteFunc(slices.Clone(knownbugs.All()), func(b knownbugs.Bug) bool {
		return b.Severity == "" || knownbugs.Fix(b, v) == ""
	})
}

// threat is a bug that a versionGroup may meet.
type threat struct {
	knownbugs.Bug
	exposure
}

func (t threat) critical() bool { return Severity(t.Severity) == Critical }

// rank puts what is certain before what is not. Critical bugs come first in either case.
func (t threat) rank() int {
	rank := 2 * slices.Index(severities, Severity(t.Severity))
	switch {
	case t.certain():
		return rank
	case t.critical():
		return rank + 1
	}
	return rank + 2*len(severities)
}

// threats lists what the group would meet on a version, the worst first.
func (f *versionGroup) threats(v release.Version) []threat {
	var all []threat
	for _, b := range bugsOf(v) {
		if e := f.exposureTo(b.Needs); e.possible {
			all = append(all, threat{b, e})
		}
	}
	slices.SortStableFunc(all, func(a, b threat) int { return cmp.Compare(a.rank(), b.rank()) })
	return all
}

// knownBugs has one finding for each version that runs. A bug whose features cannot be seen is
// named, but neither makes a finding nor raises its severity.
func knownBugs(s *snapshot) []Finding {
	var out []Finding
	for _, name := range s.versions() {
		v, f := release.Parse(name), s.versionGroup(name)
		s.skipUnknown(name, v)
		threats := f.threats(v)
		if slices.ContainsFunc(threats, threat.certain) {
			finding := s.bugFinding(name, v, threats)
			finding.Fix = f.upgrade(v, threats)
			out = append(out, finding)
		} else if len(threats) > 0 {
			s.recordSkipped(unseenBugs(name, threats), "a manual check of the configuration, or an "+f.upgrade(v, threats))
		}
	}
	return out
}

func unseenBugs(name string, threats []threat) string {
	var unseen []string
	for _, t := range threats {
		unseen = append(unseen, t.unobserved...)
	}
	return fmt.Sprintf("%s of %s related to %s", count(len(threats), "known bug", "known bugs"), name,
		list(sortedUnique(unseen)))
}

// skipUnknown says so if the table was not compared with a version.
func (s *snapshot) skipUnknown(name string, v release.Version) {
	known := knownbugs.Releases()
	switch {
	case v.Release == "" || v.Early:
		s.recordSkipped(fmt.Sprintf("all known bugs of %q", name), "a released version of nats-server")
	case semver.Compare(v.Release, known[0]) < 0:
		s.recordSkipped("all known bugs of "+name, "nats-server "+known[0][1:]+" or later")
	case !slices.Contains(known, v.Release):
		s.recordSkipped("known bugs of "+name, "a newer version of chaos")
	}
}

func (s *snapshot) bugFinding(name string, v release.Version, threats []threat) Finding {
	var f Finding
	var certain, critical int
	named := map[*stream]bool{}
	for _, t := range threats {
		f.Evidence = append(f.Evidence, s.bugLine(v, t))
		if !t.certain() {
			continue
		}
		if certain++; t.critical() {
			critical++
		}
		if f.Severity = cmp.Or(f.Severity, Severity(t.Severity)); f.Severity == Severity(t.Severity) {
			f.Proof = cmp.Or(f.Proof, t.proof(v)) // that of a lesser bug would not prove the finding
		}
		for _, st := range t.streams {
			if !named[st] {
				f.Assets, named[st] = append(f.Assets, st.asset()), true
			}
		}
	}
	f.Problem = fmt.Sprintf("nats-server %s has %s to this cluster", name,
		count(certain, "known bug that applies", "known bugs that apply"))
	if critical > 0 {
		f.Problem += fmt.Sprintf(" (%d critical)", critical)
	}
	if more := len(threats) - certain; more > 0 {
		f.Problem += fmt.Sprintf(", and %d more that may apply", more)
	}
	return f
}

func (s *snapshot) bugLine(v release.Version, t threat) string {
	const maxStreams = 3 // the finding's assets have all
	line := t.Severity
	if !t.certain() {
		line += " if you use " + list(t.unobserved) + " (could not be detected)"
	}
	line += ": " + t.What
	var streams []string
	for _, st := range t.streams[:min(len(t.streams), maxStreams)] {
		streams = append(streams, s.label(st))
	}
	if more := len(t.streams) - len(streams); more > 0 {
		streams = append(streams, fmt.Sprintf("%d more", more))
	}
	if len(streams) > 0 {
		line += " (" + list(streams) + ")"
	}
	return line + "; fixed in " + knownbugs.Fix(t.Bug, v)[1:] + ": " + t.Link
}

// proof returns the command that reproduces the bug, on the same release if possible, or "".
func (t threat) proof(v release.Version) string {
	switch {
	case len(t.Shown) == 0:
		return ""
	case slices.Contains(t.Shown, v.Release):
		return "chaos track-record --bug " + t.ID + " --version " + v.Release
	}
	return "chaos track-record --bug " + t.ID
}

// upgrade names the nearest release without the threats. If that is of another line, it also names
// a smaller step that ends the critical ones.
func (f *versionGroup) upgrade(v release.Version, threats []threat) string {
	all := f.nearest(v, threats, threat.critical)
	advice := "upgrade to " + all[1:]
	urgent := func(t threat) bool { return t.critical() && t.certain() }
	if !slices.ContainsFunc(threats, urgent) {
		return advice
	}
	step := f.nearest(v, nil, func(t threat) bool { return urgent(t) || t.critical() && knownbugs.Fix(t.Bug, v) == "" })
	if semver.MajorMinor(step) != semver.MajorMinor(all) {
		advice += "; " + step[1:] +
			" is a smaller step that fixes the critical bugs that apply, and adds no other critical bug"
	}
	return advice
}

// nearest returns the first release after v that has the fixes of all threats, and no bad bug. The
// newest release has every fix.
func (f *versionGroup) nearest(v release.Version, threats []threat, bad func(threat) bool) (next string) {
	for _, next = range knownbugs.Releases() {
		unfixed := func(t threat) bool { return t.Affects(next) || semver.Compare(next, knownbugs.Fix(t.Bug, v)) < 0 }
		if semver.Compare(next, v.String()) > 0 && !slices.ContainsFunc(threats, unfixed) &&
			!slices.ContainsFunc(f.threats(release.Version{Release: next}), bad) {
			break
		}
	}
	return next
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
