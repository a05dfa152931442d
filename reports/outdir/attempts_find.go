package outdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/internal/journal"
)

// This file finds every attempt at a scenario that an output folder knows of, so that the deploy gate cannot
// overlook a failure. It merges two sources, because either can be incomplete: the folder's journal, which has a line
// for the start and for the end of each attempt, and the bundles, which are the folders with each attempt's evidence.
// An attempt leaves these traces, in this order:
//
//	journal line without an evidence digest   the attempt has started
//	bundle without a manifest (unsealed)      the scenario is running
//	manifest (sealed)                         the evidence is complete, and has a digest
//	proof                                     the verdict is known
//	journal line with the evidence digest     the attempt has finished
//
// A kill can end this sequence at any point. A finished line is matched with its bundle by the digest, which is in
// [journal.Attempt.Evidence]. A line without a digest has to be matched by its scenario; see startOf and addUnsealed.

// maxBundleDepth is how far below an output folder the commands put a bundle. The deepest is a replaced bundle in one
// round of a soak test, round-7/.runs/1/node-kill. The limit keeps the search short in a home directory.
const maxBundleDepth = 4

// An Attempt is one execution of one scenario, as found by [Attempts].
type Attempt struct {
	journal.Attempt

	// Dir is where the attempt's bundle is now. It is "" if the bundle was not found, or was never sealed.
	Dir string
	// Unreadable is set for a sealed bundle that no journal lists and that cannot be checked. It may hold a failure.
	Unreadable error
}

// hasDigest reports whether the digest of the attempt's evidence is known.
func (a *Attempt) hasDigest() bool { return a.Evidence != "" }

// Attempts returns every attempt recorded in the output folders, oldest first. It reads their journals and the journals
// in their subfolders, such as the rounds of a soak.
//
// A bundle that no journal lists counts as an attempt too. That covers folders written before there was a journal,
// bundles that were copied in, and a run that was killed between sealing its evidence and recording the verdict.
func Attempts(folders ...string) ([]Attempt, error) {
	search := attemptSearch{attempts: newAttemptSet()}
	for _, folder := range folders {
		if err := search.walk(folder, "."); err != nil {
			return nil, err
		}
	}
	for _, b := range search.bundles {
		search.attempts.addBundle(b)
	}
	var all []Attempt
	for _, a := range search.attempts.inOrder {
		all = append(all, *a)
	}
	slices.SortStableFunc(all, func(a, b Attempt) int { return a.Started.Compare(b.Started) })
	return all, nil
}

// An attemptSearch gathers the journals and the bundles below output folders.
type attemptSearch struct {
	attempts *attemptSet
	bundles  []foundBundle
}

type foundBundle struct {
	dir      string
	relative string // to the output folder, with slashes
}

// walk collects the journal lines and bundles in the folder relative, below the output folder root.
func (s *attemptSearch) walk(root, relative string) error {
	dir := filepath.Join(root, relative)
	entries, err := os.ReadDir(dir)
	if relative != "." && (errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist)) {
		return nil // such as lost+found at the top of a volume, or a folder that a running soak has just removed
	}
	if err != nil {
		return fmt.Errorf("look for earlier attempts: %w", err)
	}
	if relative != "." && slices.ContainsFunc(entries, isBundleFile) {
		s.bundles = append(s.bundles, foundBundle{dir: dir, relative: filepath.ToSlash(relative)})
		return nil
	}
	lines, err := journal.Read(dir)
	if err != nil {
		return err
	}
	for _, a := range lines {
		a.Bundle = filepath.ToSlash(filepath.Join(relative, a.Bundle))
		s.attempts.add(a)
	}
	for _, e := range entries {
		below := filepath.Join(relative, e.Name())
		hidden := strings.HasPrefix(e.Name(), ".") && e.Name() != RunsFolder // .runs holds the bundles of earlier runs
		if hidden || strings.Count(below, string(filepath.Separator)) >= maxBundleDepth || !isFolder(dir, e) {
			continue
		}
		if err := s.walk(root, below); err != nil {
			return err
		}
	}
	return nil
}

// isFolder reports whether e is a directory or a symbolic link to one; a user may have put a subfolder on another disk.
// maxBundleDepth stops a cycle of links.
func isFolder(parent string, e fs.DirEntry) bool {
	if e.Type()&fs.ModeSymlink == 0 {
		return e.IsDir()
	}
	info, err := os.Stat(filepath.Join(parent, e.Name()))
	return err == nil && info.IsDir()
}

func isBundleFile(e fs.DirEntry) bool {
	return e.Name() == bundle.HistoryFile || e.Name() == bundle.EvidenceFile
}

// An attemptSet combines what several journal lines and bundles say about the same attempt.
type attemptSet struct {
	inOrder  []*Attempt
	byID     map[string]*Attempt
	byDigest map[string]*Attempt // by the digest of the evidence; only finished attempts have one
}

func newAttemptSet() *attemptSet {
	return &attemptSet{byID: map[string]*Attempt{}, byDigest: map[string]*Attempt{}}
}

// add merges a journal line into the set, and reports whether the set changed.
func (s *attemptSet) add(line journal.Attempt) bool {
	known := s.byID[line.ID]
	if known == nil {
		known = s.byDigest[line.Evidence] // two journals may have different IDs for the same bundle
	}
	switch {
	case known == nil:
		known = &Attempt{}
		s.inOrder = append(s.inOrder, known)
	case !line.Supersedes(known.Attempt):
		return false
	}
	known.Attempt = line
	s.byID[line.ID] = known
	if line.Evidence != "" {
		s.byDigest[line.Evidence] = known
	}
	return true
}

// addBundle records the location of a bundle. If no journal lists the bundle, it also adds an attempt.
func (s *attemptSet) addBundle(b foundBundle) {
	if m, err := bundle.ReadManifest(b.dir); err == nil {
		if journaled := s.byDigest[m.EvidenceDigest()]; journaled != nil { // the usual case; the proof need not be read
			journaled.foundIn(b.dir)
			return
		}
	}
	if !bundle.IsSealed(b.dir) {
		s.addUnsealed(b)
		return
	}
	proof, err := readOrComputeProof(b.dir)
	if err != nil {
		s.inOrder = append(s.inOrder, &Attempt{Attempt: describeBundle(b), Dir: b.dir, Unreadable: err})
		return
	}
	line := finishedAttempt(proof.EvidenceDigest, proof)
	line.Bundle = b.relative
	// If a journal has only the start of this attempt, complete that line instead of adding a second attempt.
	if started := s.startOf(line); started != nil && s.byDigest[line.Evidence] == nil {
		line.ID = started.ID
	}
	s.add(line)
	if added := s.byDigest[line.Evidence]; added != nil {
		added.foundIn(b.dir)
	}
}

// foundIn records dir as the location of the attempt's bundle. Among several copies of a bundle it prefers the
// shortest path that is named after the scenario.
func (a *Attempt) foundIn(dir string) {
	named := func(path string) bool { return strings.TrimSuffix(filepath.Base(path), StalledSuffix) == a.Scenario }
	better := named(dir) && (!named(a.Dir) || len(dir) < len(a.Dir))
	if a.Dir == "" || better {
		a.Dir = dir
	}
}

// startOf returns the unfinished attempt that produced the bundle described by finished, or nil. A run makes one
// attempt at a scenario at a time, so the only candidate is the last attempt that started before the bundle did.
func (s *attemptSet) startOf(finished journal.Attempt) *Attempt {
	var last *Attempt
	for _, a := range s.inOrder {
		if a.Run != finished.Run || a.Scenario != finished.Scenario || a.Started.After(finished.Started) {
			continue
		}
		if last == nil || a.Started.After(last.Started) {
			last = a
		}
	}
	if last == nil || last.hasDigest() {
		return nil
	}
	return last
}

// addUnsealed adds an attempt for the unsealed bundle of a killed scenario, unless the set already has an attempt at
// that scenario without an evidence digest.
func (s *attemptSet) addUnsealed(b foundBundle) {
	line := describeBundle(b)
	explains := func(a *Attempt) bool { return a.Scenario == line.Scenario && !a.hasDigest() }
	if !slices.ContainsFunc(s.inOrder, explains) {
		s.add(line)
	}
}

// describeBundle returns what can be known of a bundle that has no verdict. Without readable evidence, that is only
// the name of its folder and the time of the folder's last change.
func describeBundle(b foundBundle) journal.Attempt {
	ev, err := bundle.ReadEvidence(b.dir)
	if err != nil {
		// The folder is named after the scenario, with a suffix if the attempt was resumed or rerun.
		name, _, _ := strings.Cut(filepath.Base(b.dir), unfinishedInfix)
		ev = reports.Evidence{Scenario: strings.TrimSuffix(name, StalledSuffix)}
		if info, err := os.Stat(b.dir); err == nil {
			ev.Started = info.ModTime().UTC()
		}
	}
	line := unfinishedAttempt(ev)
	line.ID = "unsealed:" + ev.Scenario
	line.Bundle = b.relative
	return line
}

// readOrComputeProof returns a sealed bundle's proof. If the proof is missing or damaged, it recomputes the proof in
// memory.
func readOrComputeProof(dir string) (reports.Proof, error) {
	if proof, err := bundle.ReadProof(dir); err == nil {
		return proof, nil
	}
	sealed, err := bundle.Open(dir)
	if err != nil {
		return reports.Proof{}, err
	}
	return sealed.Judge()
}
