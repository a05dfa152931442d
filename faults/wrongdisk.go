package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"

	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the fault "wrong-disk", which restarts a node on a copy of another node's store (its data
// directory). The nodes that a fault targets are its victims. After injecting a fault, the harness verifies that
// the victims have it (InForce), and that no other node does (ProbeOthers).

const (
	// maxStoreBytes limits the size of a store, because wrong-disk holds whole stores in memory.
	maxStoreBytes = 256 << 20
	// fileChunk is the maximum number of bytes that one call reads or writes.
	fileChunk = 32 << 10
	// copyMarkerFile is added to a copied store so that the probe can recognize it. It contains the
	// name of the source node.
	copyMarkerFile = "copy-of"
)

type wrongDiskParams struct {
	Of cluster.NodeID `json:"of" doc:"the node whose data is copied; default: the next node in the target's cluster"`
}

func defineWrongDisk() Definition {
	d := Definition{Name: "wrong-disk", Group: "disk", MinVictims: 1,
		Traits:    EndsProcess | traitKills | traitDropsReplicas,
		Doc:       "restarts the server on a copy of another node's data; healing restarts it on its own data",
		Mechanism: "SIGKILL, then the agent replaces the files; each store may have 256 MiB"}
	return d.withParamSet(params(wrongDiskParams{}, func(name string, p wrongDiskParams, _ Call) (Constructor, error) {
		return func(victims ...cluster.NodeID) Fault {
			return &wrongDisk{target: newTarget(name, victims), copyFrom: p.Of, ownStore: map[cluster.NodeID][]storedFile{}}
		}, nil
	}))
}

// wrongDisk simulates a volume that was attached to the wrong host, or restored from another node's
// snapshot. Inject saves each victim's store in memory and restarts the victim on a copy of another
// node's store. Heal restarts the victim on its saved store.
type wrongDisk struct {
	target
	copyFrom cluster.NodeID // "" for the next node in the victim's cluster

	mu       sync.Mutex
	ownStore map[cluster.NodeID][]storedFile // each victim's own store, until Heal restores it
}

type storedFile struct {
	path string
	data []byte
}

// Needs lists the capabilities that a backend must have.
func (f *wrongDisk) Needs() []cluster.Capability {
	return []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage}
}

// fits checks, before any node starts, that every possible victim has another node to copy from.
func (f *wrongDisk) fits(t Target, top cluster.Topology) error {
	switch {
	case f.copyFrom == "":
		for _, id := range t.candidates(top) {
			if site, _ := top.SiteOf(id); len(site.Nodes) == 1 {
				return fmt.Errorf("the cluster of %s has no other node: name one with 'of'", id)
			}
		}
		return nil
	case slices.Contains(t.Nodes, f.copyFrom):
		return fmt.Errorf("%s cannot get a copy of its own disk", f.copyFrom)
	}
	return Target{Nodes: []cluster.NodeID{f.copyFrom}}.checkNames(top)
}

// sourceNode returns the node whose store is copied to victim: f.copyFrom if set, and otherwise the next
// node in the victim's cluster.
func (f *wrongDisk) sourceNode(c cluster.Cluster, victim cluster.NodeID) (cluster.Node, error) {
	id := f.copyFrom
	if site, _ := c.Spec().Layout().SiteOf(victim); id == "" {
		ids := within(c, []cluster.Site{site}) // the current members of the victim's NATS cluster
		id = ids[(slices.Index(ids, victim)+1)%len(ids)]
	}
	if n := cluster.Find(c, id); n != nil && id != victim {
		return n, nil
	}
	return nil, fmt.Errorf("%w: %s is no other node", ErrNoMatch, id)
}

// Inject reads all source stores before it changes any victim, because a victim may also be a
// source. The source daemons keep running while their stores are read.
func (f *wrongDisk) Inject(ctx context.Context, c cluster.Cluster) error {
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	copies, err := collect(victims, func(n cluster.Node) ([]storedFile, error) {
		from, err := f.sourceNode(c, n.ID())
		if err != nil {
			return nil, nodeError(n.ID(), f.fault, err)
		}
		files, err := readStore(ctx, from)
		return append(files, storedFile{copyMarkerFile, []byte(from.ID())}), nodeError(from.ID(), "copy the data of", err)
	})
	if err != nil {
		return err
	}
	return forEach(victims, func(n cluster.Node) error {
		return nodeError(n.ID(), f.fault, f.swap(ctx, n, copies[n.ID()]))
	})
}

// swap kills n, saves its store, and restarts it on files.
func (f *wrongDisk) swap(ctx context.Context, n cluster.Node, files []storedFile) error {
	if err := killIfRunning(ctx, n); err != nil {
		return err
	}
	ownStore, err := readStore(ctx, n)
	if err != nil {
		return errors.Join(err, n.Start(ctx)) // nothing was saved, so Heal would not restart the node
	}
	f.mu.Lock()
	f.ownStore[n.ID()] = ownStore
	f.mu.Unlock()
	return startWithStore(ctx, n, files)
}

// Heal restores the victims' own stores and restarts them.
func (f *wrongDisk) Heal(ctx context.Context, c cluster.Cluster) error {
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	return forEach(victims, func(n cluster.Node) error {
		f.mu.Lock()
		ownStore, swapped := f.ownStore[n.ID()]
		f.mu.Unlock()
		if !swapped {
			return nil
		}
		if err := errors.Join(killIfRunning(ctx, n), startWithStore(ctx, n, ownStore)); err != nil {
			return nodeError(n.ID(), "heal "+f.fault+" of", err)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.ownStore, n.ID())
		return nil
	})
}

// InForce looks for the marker file. It does not require a running daemon, which may refuse to
// start on another node's store.
func (f *wrongDisk) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return f.observe(ctx, c, findCopy)
}

// ProbeOthers checks that the other nodes have their own data.
func (f *wrongDisk) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	return observeOthers(f.others(c, exclude), func(n cluster.Node) (finding, error) { return findCopy(ctx, n) })
}

// findCopy reports whether n has a copied store, which it recognizes by the marker file.
func findCopy(ctx context.Context, n cluster.Node) (finding, error) {
	disk, files, err := listFiles(ctx, n)
	if err != nil {
		return finding{}, err
	}
	proc, err := processState(ctx, n)
	found := finding{detail: fmt.Sprintf("%d files of its own, %s", len(files), proc.describe()), figures: proc.figures()}
	if err != nil || !slices.ContainsFunc(files, func(f cluster.FileInfo) bool { return f.Path == copyMarkerFile }) {
		return found, err
	}
	origin, err := disk.ReadFile(ctx, copyMarkerFile, 0, fileChunk)
	found.presence = full // the node has the fault
	found.detail = fmt.Sprintf("%d files from the disk of %s, %s", len(files)-1, origin, proc.describe())
	return found, nodeError(n.ID(), "read a file of", err)
}

func killIfRunning(ctx context.Context, n cluster.Node) error {
	if err := signalAndWait(ctx, n, syscall.SIGKILL, func() {}); !errors.Is(err, cluster.ErrNotRunning) {
		return err
	}
	return n.WaitExit(ctx)
}

// readStore reads a node's data directory into memory. The daemon may be running, so a read error
// is ignored, and the file skipped, if the file has been removed or changed since it was listed.
func readStore(ctx context.Context, n cluster.Node) (all []storedFile, _ error) {
	disk, files, err := listFiles(ctx, n)
	if err != nil {
		return nil, err
	}
	var total int64
	for _, f := range files {
		if total += f.Size; total > maxStoreBytes {
			return nil, fmt.Errorf("the store has more than %v", byteSize(maxStoreBytes))
		}
		data, err := readWhole(ctx, disk, f)
		if err == nil {
			all = append(all, storedFile{path: f.Path, data: data})
			continue
		}
		now, listErr := disk.Files(ctx)
		if listErr != nil || slices.ContainsFunc(now, func(o cluster.FileInfo) bool { return o == f }) {
			return nil, errors.Join(err, listErr)
		}
	}
	return all, nil
}

func readWhole(ctx context.Context, disk cluster.Editable, f cluster.FileInfo) (data []byte, _ error) {
	for int64(len(data)) < f.Size {
		b, err := disk.ReadFile(ctx, f.Path, int64(len(data)), fileChunk)
		if err != nil || len(b) == 0 {
			return data, err
		}
		data = append(data, b...)
	}
	return data, nil
}

// startWithStore replaces a stopped node's data directory with files and starts the node.
func startWithStore(ctx context.Context, n cluster.Node, files []storedFile) error {
	s, err := storage(n)
	if err != nil {
		return err
	}
	if _, err := s.Wipe(ctx); err != nil {
		return err
	}
	disk, _, err := listFiles(ctx, n)
	if err != nil {
		return err
	}
	for _, f := range files {
		for at := 0; at == 0 || at < len(f.data); at += fileChunk { // at least once, to create empty files
			chunk := f.data[at:min(at+fileChunk, len(f.data))]
			if _, err := disk.Edit(ctx, cluster.Edit{Path: f.path, Kind: cluster.EditAppend, Data: chunk}); err != nil {
				return err
			}
		}
	}
	return n.Start(ctx)
}
