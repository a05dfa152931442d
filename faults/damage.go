package faults

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/cluster"
)

// Damage is a way to damage a file.
type Damage struct {
	name string
	edit func(f cluster.FileInfo, read readFunc) (cluster.Edit, error)
}

// readFunc reads n bytes of the file that is to be damaged.
type readFunc func(offset int64, n int) ([]byte, error)

// BitFlip inverts one bit. position is where in the file, from 0 to 1.
func BitFlip(position float64) Damage {
	return Damage{"bit-flip", func(f cluster.FileInfo, read readFunc) (cluster.Edit, error) {
		return flip(f, read, max(min(int64(position*float64(f.Size)), f.Size-1), 0), 1)
	}}
}

func flip(f cluster.FileInfo, read readFunc, at int64, bit byte) (cluster.Edit, error) {
	b, err := read(at, 1)
	if err == nil && len(b) == 0 {
		err = fmt.Errorf("flip a bit of %s: the file is empty", f.Path)
	}
	if err != nil {
		return cluster.Edit{}, err
	}
	return cluster.Edit{Path: f.Path, Kind: cluster.EditWrite, Offset: at, Data: []byte{b[0] ^ bit}}, nil
}

// Truncate cuts the file off at position, from 0 to 1.
func Truncate(position float64) Damage {
	return Damage{"truncate", func(f cluster.FileInfo, _ readFunc) (cluster.Edit, error) {
		return cluster.Edit{Path: f.Path, Kind: cluster.EditTruncate, Offset: int64(position * float64(f.Size))}, nil
	}}
}

// damageFile damages files on each stopped victim.
type damageFile struct {
	target
	damage func(all []cluster.FileInfo) Damage
	file   StoreFile

	mu     sync.Mutex
	done   map[cluster.NodeID][]cluster.Edited
	before map[cluster.NodeID]cluster.FileInfo // the same file of other stopped nodes
	healed bool
}

// DamageFile damages the same file on every victim. The daemons must not run. Only the node's peers
// can restore the data, once it is started: healing does nothing.
func DamageFile(d Damage, file StoreFile) Constructor {
	return damageConstructor(d.name+"("+file.name+")", d, file)
}

func damageConstructor(name string, d Damage, file StoreFile) Constructor {
	return damageAmong(name, file, func([]cluster.FileInfo) Damage { return d })
}

// damageAmong is for a damage that depends on all files of the node.
func damageAmong(name string, file StoreFile, d func(all []cluster.FileInfo) Damage) Constructor {
	return func(victims ...cluster.NodeID) Fault {
		return &damageFile{target: newTarget(name, victims), damage: d, file: file}
	}
}

// Needs lists the capabilities that a backend must have.
func (d *damageFile) Needs() []cluster.Capability { return []cluster.Capability{cluster.CapStorage} }

// Inject touches no victim while one of them runs.
func (d *damageFile) Inject(ctx context.Context, c cluster.Cluster) error {
	doing := "damage " + d.file.name + " of"
	victims, err := d.stoppedNodes(ctx, c, doing)
	if err != nil {
		return err
	}
	others := d.locateStopped(ctx, d.others(c, nil))
	done, err := collect(victims, func(n cluster.Node) ([]cluster.Edited, error) {
		e, files, err := d.file.locate(ctx, n)
		if err != nil {
			return nil, err
		}
		done, err := d.edit(ctx, e, files)
		return done, nodeError(n.ID(), doing, err)
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.done, d.before, d.healed = done, others, false
	return err
}

func (d *damageFile) edit(ctx context.Context, e cluster.Editable, files []cluster.FileInfo) ([]cluster.Edited, error) {
	all, err := e.Files(ctx)
	if err != nil {
		return nil, err
	}
	damage, done := d.damage(all), make([]cluster.Edited, len(files))
	for i, f := range files {
		edit, err := damage.edit(f, func(offset int64, k int) ([]byte, error) { return e.ReadFile(ctx, f.Path, offset, k) })
		if err == nil {
			done[i], err = e.Edit(ctx, edit)
		}
		if err != nil {
			return nil, err
		}
	}
	return done, nil
}

// locateStopped finds the file on nodes that do not run: a running daemon changes its files.
func (d *damageFile) locateStopped(ctx context.Context, nodes []cluster.Node) map[cluster.NodeID]cluster.FileInfo {
	found := map[cluster.NodeID]cluster.FileInfo{}
	for _, n := range nodes {
		if s, err := n.State(ctx); err != nil || s.Running {
			continue
		}
		if _, f, err := d.file.locate(ctx, n); err == nil {
			found[n.ID()] = f[0]
		}
	}
	return found
}

// Heal does nothing to the nodes.
func (d *damageFile) Heal(_ context.Context, c cluster.Cluster) error {
	if _, err := d.nodes(c); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.healed = true
	return nil
}

// InForce compares the file with what it was. The damage counts until the daemon is started.
func (d *damageFile) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return d.observe(ctx, c, func(ctx context.Context, n cluster.Node) (finding, error) {
		s, err := n.State(ctx)
		if err != nil {
			return finding{}, nodeError(n.ID(), "read state of", err)
		}
		d.mu.Lock()
		edits, injected := d.done[n.ID()]
		healed := d.healed
		d.mu.Unlock()
		if !injected {
			return finding{detail: "the " + d.file.name + " is intact"}, nil
		}
		if healed || s.Running { // the daemon may repair or remove the file at any moment
			return finding{detail: "the daemon has the damaged " + d.file.name + " now (" + describe(s) + ")"}, nil
		}
		f, err := compareAll(ctx, n, edits)
		f.detail += " (" + describe(s) + ")"
		return f, err
	})
}

// compareAll describes the first file, or one that shows no damage.
func compareAll(ctx context.Context, n cluster.Node, edits []cluster.Edited) (f finding, _ error) {
	ed, files, err := listFiles(ctx, n)
	if err != nil {
		return f, err
	}
	for _, e := range slices.Backward(edits) {
		if f, err = compare(ctx, ed, files, e); err != nil || f.presence != full {
			return f, nodeError(n.ID(), "read "+e.Path+" of", err)
		}
	}
	for _, e := range edits {
		f.figures[ownerOf(e.Path)]++
	}
	if len(edits) > 1 {
		f.detail += "; the same for " + english.Plural(len(edits)-1, "more file", "")
	}
	return f, nil
}

// ownerOf names the figure that counts a damaged file. By it reports tell which stream a fault can have hurt.
func ownerOf(path string) string {
	if _, below, ok := strings.Cut(path, "/streams/"); ok {
		stream, _, _ := strings.Cut(below, "/")
		return "files_of." + stream
	}
	return "shared_files" // such as a Raft log
}

// compare compares a file with its state before the edit. Package export reads the detail.
func compare(ctx context.Context, ed cluster.Editable, files []cluster.FileInfo, e cluster.Edited) (finding, error) {
	f := finding{figures: map[string]float64{"offset": float64(e.Offset), "size_before": float64(e.SizeBefore),
		"size": -1}}
	i := slices.IndexFunc(files, func(x cluster.FileInfo) bool { return x.Path == e.Path })
	if i < 0 {
		f.presence, f.detail = full, e.Path+" is gone"
		return f, nil
	}
	now, err := ed.ReadFile(ctx, e.Path, e.Offset, max(1, len(e.Before)))
	if err != nil {
		return finding{}, err
	}
	f.figures["size"] = float64(files[i].Size)
	f.detail = fmt.Sprintf("%s at %d: %s, before %s; %d bytes, before %d",
		e.Path, e.Offset, firstBytes(now), firstBytes(e.Before), files[i].Size, e.SizeBefore)
	if files[i].Size != e.SizeBefore || !bytes.Equal(now, e.Before) {
		f.presence = full
	}
	return f, nil
}

func firstBytes(b []byte) string {
	if len(b) == 0 {
		return "nothing"
	}
	return fmt.Sprintf("%x", b[:min(len(b), 16)])
}

// ProbeOthers checks that the same file of other stopped nodes has not changed.
func (d *damageFile) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	d.mu.Lock()
	before := d.before
	d.mu.Unlock()
	others := slices.DeleteFunc(d.others(c, exclude),
		func(n cluster.Node) bool { _, known := before[n.ID()]; return !known })
	found := map[cluster.NodeID]finding{}
	for id, f := range d.locateStopped(ctx, others) {
		fd := finding{detail: fmt.Sprintf("%s: %d bytes, modified %s", f.Path, f.Size,
			f.Modified.UTC().Format(time.RFC3339Nano))}
		if f != before[id] {
			fd.presence = full
		}
		found[id] = fd
	}
	if len(found) == 0 {
		return Observation{}, false, nil
	}
	return summarizeOthers(found), true, nil
}
