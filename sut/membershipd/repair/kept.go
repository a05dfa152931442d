package repair

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/antithesishq/antithesis-sdk-go/assert"
	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/store"
)

const (
	damagedDir = "damaged"  // in the data directory: what was replaced, by time
	keptFile   = "why.json" // beside what is kept of one stream or Raft log
)

// A quarantine records the files that a repair replaced, and what it could not settle.
type quarantine struct {
	What   string `json:"what"`   // "stream BUS/ORDERS"
	Target string `json:"target"` // "BUS/ORDERS"
	Why    string `json:"why"`
	Lost   []gap  `json:"lost,omitempty"`  // where no copy proves that it has all messages
	Alone  int    `json:"alone,omitempty"` // messages that are here, and that the other nodes do not have
	Last   uint64 `json:"last"`            // the highest sequence in it
	Cut    bool   `json:"cut,omitempty"`   // the server has yet to replay the end of it
	// Dropped counts the messages of Lost that the running server gave up. Other nodes may have them.
	Dropped int `json:"dropped,omitempty"`
	// VanishedGroup is the name of the stream's Raft group, if all files of the stream were gone. See vanished.go.
	VanishedGroup string `json:"vanished,omitempty"`
	// Consumers names the consumers with one replica whose state was damaged or gone.
	Consumers []string `json:"consumers,omitempty"`
	// UnconfirmedCreatedAt is when the stream was created, while a deletion may explain the loss. See
	// [Guard.ConfirmLosses].
	UnconfirmedCreatedAt time.Time `json:"unconfirmed,omitzero"`

	dir  string
	root string // the part of dir that stands for the data directory; "" if an earlier start made it
}

// gap is a stretch between two sequences.
type gap struct {
	After  uint64 `json:"after"`
	Before uint64 `json:"before"`
}

func (l gap) String() string {
	if l.Before == l.After+2 {
		return fmt.Sprintf("message %d is lost", l.After+1)
	}
	return fmt.Sprintf("messages from %d to %d are lost, as far as they were not deleted", l.After+1, l.Before-1)
}

// loss is "" where nothing needs a person.
func (k quarantine) loss() string {
	messages := k.messageLoss()
	if len(k.Consumers) == 0 {
		return messages
	}
	consumers := fmt.Sprintf("the state of these consumers was damaged or gone, and they begin again by their deliver "+
		"policy: %s", strings.Join(k.Consumers, ", "))
	if messages != "" {
		return messages + "; " + consumers
	}
	return fmt.Sprintf("%s: %s; see %s", k.What, consumers, k.dir)
}

func (k quarantine) messageLoss() string {
	switch {
	case k.VanishedGroup != "":
		return fmt.Sprintf("%s: its only replica was gone when this node started, so any messages that it held are lost, "+
			"and their sequences are used again; see %s", k.What, k.dir)
	case k.Dropped > 0:
		return fmt.Sprintf("%s: this node has dropped %s with a missing part of a file, see %s; "+
			"if other nodes have replicas, start this one on an empty disk", k.What, english.Plural(k.Dropped, "message", ""),
			k.dir)
	case len(k.Lost) > 1:
		return fmt.Sprintf("%s: %s, and %s; what is left of them is in %s", k.What, k.Lost[0],
			english.Plural(len(k.Lost)-1, "more gap", ""), k.dir)
	case len(k.Lost) > 0:
		return fmt.Sprintf("%s: %s; what is left is in %s", k.What, k.Lost[0], k.dir)
	case k.Alone > 0:
		return fmt.Sprintf("%s: %s only on this node, and %s in %s", k.What,
			english.Plural(k.Alone, "message was", "messages were"), english.PluralWord(k.Alone, "is", "are"), k.dir)
	}
	return ""
}

// newQuarantine makes the directory for what a repair replaces.
func (g *Guard) newQuarantine(d *storedReplica) (*quarantine, error) {
	rel, err := filepath.Rel(g.cfg.DataDir, d.Dir)
	if err != nil {
		return nil, err
	}
	root := filepath.Join(damagedDir, g.now().UTC().Format("20060102T150405.000Z"))
	k := &quarantine{What: d.name(), Target: d.target(), Why: d.String(), Last: d.found.Last,
		dir: filepath.Join(root, rel), root: root}
	if err := durable.MkdirAll(filepath.Join(g.cfg.DataDir, k.dir)); err != nil {
		return nil, err
	}
	return k, g.saveQuarantine(k)
}

func (g *Guard) saveQuarantine(k *quarantine) error {
	g.remember(*k)
	b, err := json.MarshalIndent(k, "", "  ")
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(g.cfg.DataDir, k.dir, keptFile), append(b, '\n'))
}

// settle reports a repair. It removes what was replaced if the copy has all of that now.
func (g *Guard) settle(d *storedReplica) error {
	g.setHoles(d.target(), nil)
	g.updateStatus(func(s *health.Store) { s.Repaired = append(slices.Clone(s.Repaired), d.String()) })
	g.log.Warn("a damaged copy was repaired", "what", d.String())
	if d.quarantine.loss() != "" {
		g.reportLoss(*d.quarantine)
	} else if !d.quarantine.Cut {
		return removeQuarantine(g.aside(d))
	}
	g.updateStatus(func(s *health.Store) { s.Kept = d.quarantine.root })
	return g.saveQuarantine(d.quarantine)
}

// removeQuarantine removes a directory, and those above it that are empty then.
func removeQuarantine(dir string) error {
	err := os.RemoveAll(dir)
	for err == nil && filepath.Base(dir) != damagedDir {
		dir = filepath.Dir(dir)
		if os.Remove(dir) != nil {
			break // it holds something else
		}
	}
	return err
}

// reportLoss tells a person. Its note has later starts tell it again.
func (g *Guard) reportLoss(k quarantine) {
	if !k.UnconfirmedCreatedAt.IsZero() {
		g.log.Warn("messages are missing in a stream that no other node has: it may be deleted", "what", k.What)
		return
	}
	if len(k.Lost)+k.Alone+k.Dropped > 0 { // for the other kinds of loss, no repair is expected
		assert.Unreachable("A damaged copy could not be repaired in full", map[string]any{"what": k.loss()})
	}
	g.log.Error("acknowledged messages are lost, or are on no other node", "what", k.loss())
	g.updateStatus(func(s *health.Store) {
		s.Lost, s.Kept = append(slices.Clone(s.Lost), k.loss()), cmp.Or(k.root, s.Kept)
	})
}

func (g *Guard) remember(k quarantine) {
	k.Lost = slices.Clone(k.Lost)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.quarantines[k.dir] = k
}

// setHoles records what the audit has found in a copy, until that is repaired.
func (g *Guard) setHoles(target string, holes []store.Hole) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.holes[target] = nil
	for _, h := range holes {
		g.holes[target] = append(g.holes[target], gap{h.After, cmp.Or(h.Before, math.MaxUint64)})
	}
}

// hasKnownGap reports whether this node's copy lacks messages of a range, although its records there may verify.
// A whole block may be missing, or a repair has closed a gap.
func (g *Guard) hasKnownGap(q question) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	gaps := slices.Clone(g.holes[q.Target])
	for _, k := range g.quarantines {
		if k.Target == q.Target {
			gaps = append(gaps, k.Lost...)
		}
	}
	return slices.ContainsFunc(gaps, func(l gap) bool { return l.After < q.Before-1 && l.Before > q.After+1 })
}

// reviewKept looks through what earlier repairs kept. It removes what the store has again, now that
// all of that verifies, and reports losses until a person removes them.
func (g *Guard) reviewKept(audited []*storedReplica) error {
	whole := map[string]uint64{}
	for _, d := range audited {
		if len(d.found.Damaged) == 0 {
			whole[d.name()] = d.found.Last
		}
	}
	return filepath.WalkDir(filepath.Join(g.cfg.DataDir, damagedDir), func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || e.Name() != keptFile {
			return err
		}
		var k quarantine
		b, err := os.ReadFile(path) //nolint:gosec // below the data directory
		if err != nil || json.Unmarshal(b, &k) != nil {
			return err // a person has changed the note: keep it
		}
		if k.dir, err = filepath.Rel(g.cfg.DataDir, filepath.Dir(path)); err != nil {
			return err
		}
		last, ok := whole[k.What]
		switch loss := k.loss(); {
		case loss != "":
			g.remember(k)
			g.reportLoss(k)
		case ok && last >= k.Last:
			g.log.Info("what an earlier repair replaced was removed: the store has all of it", "what", k.What, "kept", k.dir)
			if err := removeQuarantine(filepath.Dir(path)); err != nil {
				return err
			}
			return fs.SkipDir
		}
		return nil
	})
}
