package store

import (
	"context"
	"fmt"
	"sort"
	"time"
)

// FolderCopy is the copy of a stream in one folder.
type FolderCopy struct {
	Dir      string   `json:"dir"`
	Target   string   `json:"target"`
	Replicas int      `json:"replicas"`
	First    uint64   `json:"first"`
	Last     uint64   `json:"last"`
	Msgs     uint64   `json:"msgs"`
	Bytes    uint64   `json:"bytes"`
	Deleted  int      `json:"deleted"`
	Digest   string   `json:"digest,omitempty"`
	Corrupt  int      `json:"corrupt"`
	Damage   []Damage `json:"damage,omitempty"`
	Err      string   `json:"err,omitempty"`
}

// FolderDifference is a stream whose copies in several folders differ.
type FolderDifference struct {
	Target  string   `json:"target"`
	Dirs    []string `json:"dirs"`              // the copies that Lack counts from 0
	Without []string `json:"without,omitempty"` // directories that should have a copy and have none
	Comparison
}

// FolderReport tells what the folders of several stopped nodes hold, and where they differ.
type FolderReport struct {
	At          time.Time          `json:"at"`
	Copies      []FolderCopy       `json:"copies"`
	Compared    int                `json:"compared"` // streams of which two or more copies were compared
	Differences []FolderDifference `json:"differences,omitempty"`
}

// ReadFolders reads all streams of the folders, and compares the copies of each. The stores may be encrypted.
func (k Keys) ReadFolders(ctx context.Context, dirs []string) (*FolderReport, error) {
	r := &FolderReport{At: time.Now().UTC(), Copies: []FolderCopy{}}
	byTarget := map[string]map[string]Copy{}
	failed := map[string]map[string]bool{}
	for _, dir := range dirs {
		streams, err := k.Streams(dir)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", dir, err)
		}
		for _, s := range streams {
			c, err := s.ReadAt(ctx, r.At)
			if ctx.Err() != nil {
				return nil, fmt.Errorf("read %s: %w", dir, ctx.Err())
			}
			r.Copies = append(r.Copies, newFolderCopy(dir, s, c, err))
			if err != nil {
				put(failed, s.Target(), dir, true)
				continue
			}
			put(byTarget, s.Target(), dir, c)
		}
	}
	return r, r.compare(ctx, dirs, byTarget, failed)
}

func put[V any](m map[string]map[string]V, target, dir string, v V) {
	if m[target] == nil {
		m[target] = map[string]V{}
	}
	m[target][dir] = v
}

func newFolderCopy(dir string, s Stream, c Copy, err error) FolderCopy {
	out := FolderCopy{Dir: dir, Target: s.Target(), Replicas: s.Config.Replicas}
	if err != nil {
		out.Err = err.Error()
		return out
	}
	out.First, out.Last, out.Msgs, out.Bytes = c.First, c.Last, c.Msgs, c.Bytes
	out.Deleted, out.Digest, out.Corrupt, out.Damage = c.Deleted, c.Digest, c.Corrupt(), c.Damaged
	return out
}

func (r *FolderReport) compare(ctx context.Context, dirs []string, byTarget map[string]map[string]Copy,
	failed map[string]map[string]bool) error {
	targets := make([]string, 0, len(byTarget))
	for t := range byTarget {
		targets = append(targets, t)
	}
	sort.Strings(targets)
	for _, t := range targets {
		d := FolderDifference{Target: t}
		var copies []Copy
		replicas := 0
		for _, dir := range dirs {
			c, ok := byTarget[t][dir]
			if ok {
				d.Dirs, copies = append(d.Dirs, dir), append(copies, c)
				replicas = max(replicas, c.Stream.Config.Replicas)
			} else if !failed[t][dir] {
				d.Without = append(d.Without, dir)
			}
		}
		if replicas < len(dirs) {
			d.Without = nil // not every node has a replica
		}
		if len(copies) > 1 {
			r.Compared++
			var err error
			if d.Comparison, err = Compare(ctx, copies); err != nil {
				return fmt.Errorf("compare %s: %w", t, err)
			}
		}
		if d.Sequences > 0 || len(d.Without) > 0 {
			r.Differences = append(r.Differences, d)
		}
	}
	return nil
}
