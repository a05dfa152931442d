package store

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/klauspost/compress/s2"
)

// An assignment is a stream in a snapshot of the meta group.
type assignment struct {
	Client struct {
		Account string `json:"acc"`
		Service string `json:"svc"` // the stream's account, if the request came from another one
	} `json:"client"`
	Created time.Time `json:"created"`
	Stream  struct {
		Name string `json:"name"`
	} `json:"stream"`
	Group struct {
		Name    string          `json:"name"`
		Peers   []string        `json:"peers"`
		Desired json.RawMessage `json:"desired"` // while the stream is moved or scaled
	} `json:"group"`
}

func (a assignment) target() string {
	return cmp.Or(a.Client.Service, a.Client.Account) + "/" + a.Stream.Name
}

// replaces reports whether the assignment is of a later stream than a copy with these Raft logs. The
// times come from two clocks and prove nothing alone. So other nodes must also have formed a group that
// this copy never joined.
func (a assignment) replaces(s Stream, logs []Stream) bool {
	return s.Config.Created.Before(a.Created) && len(a.Group.Peers) > 1 && a.Group.Desired == nil &&
		!slices.ContainsFunc(logs, func(l Stream) bool { return l.Name == a.Group.Name })
}

// assignments reads the snapshot of the meta group's log.
func (s Stream) assignments() (all []assignment, err error) {
	snap, err := s.Snapshot()
	if err != nil || len(snap.State()) == 0 {
		return nil, err
	}
	b, err := s2.Decode(nil, snap.State())
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("read the snapshot %s of the meta group: %w", snap.Name, err)
	}
	return all, nil
}

// Superseded lists the copies of streams that were deleted and created again before the snapshot of
// the meta group's log, each after its Raft logs. nats-server notices that only by comparing two
// snapshots. With the log of another node it takes such a copy for one of the new stream.
func Superseded(ctx context.Context, root string, meta Stream) (old []Stream, err error) {
	assigned, err := meta.assignments()
	if err != nil {
		return nil, err
	}
	keys := cmp.Or(meta.keys, &Keys{})
	logs, err := keys.RaftGroups(root)
	if err != nil {
		return nil, err
	}
	for _, a := range assigned {
		s, ok := keys.Find(root, a.target(), false)
		if !ok || s.Err != nil || !a.replaces(s, logs) {
			continue
		}
		own := slices.DeleteFunc(slices.Clone(logs), func(l Stream) bool { return l.Owner() != s.Target() })
		names := own
		if len(own) == 0 || s.Config.Replicas == 1 {
			names = []Stream{s}
		}
		switch later, err := meta.mentions(ctx, names); { // the copy may be further than the snapshot
		case err != nil:
			return nil, err
		case !later:
			old = append(append(old, own...), s)
		}
	}
	return old, nil
}

// mentions reports whether an entry after the snapshot of the meta group's log names one of these
// streams or Raft logs.
func (s Stream) mentions(ctx context.Context, named []Stream) (found bool, err error) {
	snap, err := s.snapshot()
	if err != nil {
		return false, err
	}
	err = s.entries(ctx, s.Excerpt, snap.Index, func(x rawRecord) error {
		for _, n := range named {
			quoted, _ := json.Marshal(n.Name) // a string always can be
			found = found || bytes.Contains(x.payload, quoted)
		}
		return nil
	})
	return found, err
}

// ConfirmMetadata writes the checksum of a stopped stream's metadata again, if the log of the meta group
// has the same configuration. It reports whether it did. The server writes the two files in turn.
func (s Stream) ConfirmMetadata(ctx context.Context, meta Stream) (bool, error) {
	stored, plain, err := s.metaContent()
	snap, errSnap := meta.Snapshot()
	fields, known := bytes.CutPrefix(plain, []byte(`{"Created":`))
	if errors.Join(err, errSnap) != nil || !known || s.Config.Created.IsZero() {
		return false, nil //nolint:nilerr // damage confirms nothing
	}
	created, config, _ := bytes.Cut(fields, []byte(","))
	has := func(b []byte) bool { return bytes.Contains(b, created) && bytes.Contains(b, config) }
	assigned, _ := s2.Decode(nil, snap.State()) // nil without a snapshot
	found := has(assigned)
	_ = meta.entries(ctx, meta.Excerpt, snap.Index, func(x rawRecord) error { // as far as they verify
		found = found || has(x.payload)
		return nil
	})
	if !found {
		return false, ctx.Err()
	}
	return true, replaceFile(filepath.Join(s.Dir, metaSumFile), hex.AppendEncode(nil, checksum(s.Name, stored)))
}

// ConfirmConsumers corrects the checksum of each consumer of a stopped stream whose metadata are readable, and returns
// the names of those that it has changed. nats-server up to 2.15.3 leaves a wrong one if it crashes within an edit,
// and never compares it. Later releases open the stream without that consumer.
func (s Stream) ConfirmConsumers() (confirmed []string, err error) {
	names, _ := subdirs(filepath.Join(s.Dir, consumersDir)) // there may be none
	for _, name := range names {
		dir, owner := filepath.Join(s.Dir, consumersDir, name), s.Name+"/"+name
		stored, errMeta := readFile(filepath.Join(dir, metaFile), maxMetaFile)
		sum, errSum := readFile(filepath.Join(dir, metaSumFile), maxMetaFile)
		if errors.Join(errMeta, errSum) != nil || sumMatches(owner, stored, sum) {
			continue
		}
		if plain, err := s.consumerKey(name).open(stored); err != nil || !json.Valid(plain) {
			continue
		}
		if err := replaceFile(filepath.Join(dir, metaSumFile), hex.AppendEncode(nil, checksum(owner, stored))); err != nil {
			return confirmed, err
		}
		confirmed = append(confirmed, name)
	}
	return confirmed, nil
}

// MoveInto moves a stream or Raft log of a stopped server out of the store.
func (s Stream) MoveInto(dir string) error {
	if err := os.Rename(s.Dir, filepath.Join(dir, s.Name)); err != nil {
		return err
	}
	return errors.Join(syncDir(dir), syncDir(filepath.Dir(s.Dir)))
}
