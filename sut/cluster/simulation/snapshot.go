package simulation

import (
	"crypto/sha256"
	"encoding"
	"fmt"
	"maps"
	"slices"
)

// A Snapshot is a world between two events. Any number of worlds can continue from it, also at the
// same time.
type Snapshot struct {
	w      *World
	images []*image // of the machines' memories; nil where no program ran
}

// Snapshot keeps w as it is now. w itself can go on.
func (w *World) Snapshot() *Snapshot {
	s := &Snapshot{w: w.copy()}
	for _, m := range w.Machines {
		var im *image
		if m.running != nil {
			im = m.running.mem.image()
		}
		s.images = append(s.images, im)
	}
	return s
}

// Branch makes a world that continues from the snapshot. All randomness from there on comes from
// seed: that of the network and that inside the programs. Hooks (OnLine, OnDisk) must be set again.
func (s *Snapshot) Branch(seed uint64) (*World, error) {
	const streamBits = 16
	w := s.w.copy()
	// Without the time, a branch with the seed of its world would draw the same numbers again, such as
	// keys that the programs use already.
	moment := uint64(w.now) << streamBits
	w.seed, w.rand = seed, newRand(seed, moment|1)
	for i, m := range w.Machines {
		m.rand, m.pausing.ignoredIsCurrent = newRand(seed, moment|uint64(2+i)), false
		if s.images[i] == nil {
			continue
		}
		in, err := m.Program.instance(s.images[i])
		if err != nil {
			w.Close()
			return nil, fmt.Errorf("continue %s from a snapshot: %w", m.Name, err)
		}
		m.running, m.reseed = in, true
	}
	return w, nil
}

// copy returns a world like w whose machines have no memory yet. File contents are shared until one
// side writes.
func (w *World) copy() *World {
	c := *w
	c.queue, c.links = slices.Clone(w.queue), slices.Clone(w.links)
	c.ends = make([]*endpoint, len(w.ends))
	for i, e := range w.ends {
		d := *e
		d.in, d.queue = slices.Clone(e.in), slices.Clone(e.queue)
		c.ends[i] = &d
	}
	state, err := w.sum.(encoding.BinaryMarshaler).MarshalBinary()
	c.sum = sha256.New()
	if err == nil {
		err = c.sum.(encoding.BinaryUnmarshaler).UnmarshalBinary(state)
	}
	if err != nil {
		panic(err) // sha256 can always do this
	}
	c.Machines = make([]*Machine, len(w.Machines))
	disks := copyDisks{} // of all machines, because one can be mounted in another
	for i, m := range w.Machines {
		c.Machines[i] = m.copy(&c, disks)
	}
	return &c
}

func (m *Machine) copy(w *World, disks copyDisks) *Machine {
	c := *m
	c.w, c.running, c.OnLine, c.OnDisk = w, nil, nil, nil
	c.Root, c.Disk = disks.copy(m.Root, c.trueTime), disks.copy(m.Disk, c.trueTime)
	c.ownDisk = disks.copy(m.ownDisk, c.trueTime)
	c.line, c.files, c.listeners = slices.Clone(m.line), make([]*file, len(m.files)), maps.Clone(m.listeners)
	for i, f := range m.files {
		if f != nil {
			g := *f
			if f.node.disk != nil {
				g.node.disk = disks.reserve(f.node.disk)
			}
			c.files[i] = &g
		}
	}
	c.rules, c.listening, c.datagrams = copyRules(m.rules), maps.Clone(m.listening), maps.Clone(m.datagrams)
	c.delays, c.exits, c.signals = maps.Clone(m.delays), slices.Clone(m.exits), slices.Clone(m.signals)
	c.pausing.pauses, c.folder.copied = slices.Clip(m.pausing.pauses), maps.Clone(m.folder.copied)
	for token, d := range c.delays {
		c.delays[token] = delay{until: d.until}
	}
	for port, l := range c.listeners {
		c.listeners[port] = &listener{slices.Clone(l.backlog)}
	}
	return &c
}
