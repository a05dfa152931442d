package powerfs

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

func (fs *FS) time() time.Time {
	if fs.clock == nil {
		return time.Now()
	}
	return fs.clock()
}

// Clone copies the file system with its pending data, faults and random numbers. Both copies share
// synced pages. Open handles work on both. now is the clone's clock, as for [NewSimulated].
func (fs *FS) Clone(now func() time.Time) *FS {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	c := &cloner{to: &FS{
		last: fs.last, cuts: fs.cuts, synced: fs.synced, written: fs.written, clock: now, kind: fs.kind,
		nodes: make(map[uint64]*inode, len(fs.nodes)),
	}, nodes: make(map[*inode]*inode, len(fs.nodes))}
	c.to.root = c.inode(fs.root)
	for ino, n := range fs.nodes {
		c.to.nodes[ino] = c.inode(n)
	}
	for _, op := range fs.journal {
		c.to.journal = append(c.to.journal, c.op(op))
	}
	for _, f := range fs.faults {
		g := *f
		source := *f.source
		g.source, g.timer, g.ended = &source, nil, make(chan struct{})
		g.rng = rand.New(g.source)
		c.to.faults = append(c.to.faults, &g)
	}
	return c.to
}

// cloner maps each inode to its copy.
type cloner struct {
	to    *FS
	nodes map[*inode]*inode
}

func (c *cloner) inode(n *inode) *inode {
	if n == nil || c.nodes[n] != nil {
		return c.nodes[n]
	}
	m := *n
	c.nodes[n] = &m
	m.data = n.clone()
	m.parent, m.now, m.disk = c.inode(n.parent), c.names(n.now), c.names(n.disk)
	return &m
}

func (c *cloner) names(names map[string]*inode) map[string]*inode {
	if names == nil {
		return nil
	}
	out := make(map[string]*inode, len(names))
	for name, n := range names {
		out[name] = c.inode(n)
	}
	return out
}

func (c *cloner) op(op *entryOp) *entryOp {
	o := *op
	o.edits = nil
	for _, e := range op.edits {
		o.edits = append(o.edits, edit{c.inode(e.dir), e.name, c.inode(e.to)})
	}
	return &o
}

// clone shares all pages except for dirty ones, which are written in place.
func (d *data) clone() data {
	c := *d
	c.pages, c.diskPages, c.sizes = slices.Clone(d.pages), slices.Clone(d.diskPages), slices.Clone(d.sizes)
	c.dirty, c.unsynced = maps.Clone(d.dirty), maps.Clone(d.unsynced)
	for i := range d.dirty {
		if d.pages[i] != nil {
			pg := *d.pages[i]
			c.pages[i] = &pg
		}
	}
	return c
}
