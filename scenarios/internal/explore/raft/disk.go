package raft

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"
)

// This file follows the nodes' disks. During a run, file changes reveal when a node deliberately discards its
// Raft state, which releases it from its earlier votes and acks. At the end, the files are compared with what
// the node acked.

// groupsDir has a directory for each of a node's groups.
const groupsDir = "/_js_/"

// Changed processes a change that a node makes to its disk. op is an operation such as "mkdir" or "truncate".
func (m *Monitor) Changed(node int, op, file string) {
	_, below, ok := strings.Cut(file, groupsDir)
	name, below, _ := strings.Cut(below, "/")
	g := m.group(node, cmp.Or(name, MetaGroup))
	if m.OnMoment != nil {
		g.emitDetail(FileChange, node, g.leader(), op+" "+kindOfFile(file))
	}
	switch r := &g.replicas[node]; {
	case !ok:
	case op == "mkdir" && below == "": // the node is new to the group, or had left it
		*r = replica{lostTerm: max(r.term, r.lostTerm), lostLog: later(r.held, r.lostLog)}
		g.emit(Join, node, g.leader())
	case op == "mkdir" && below == "snapshots", // an in-memory log starts empty
		op == "unlink" && below == "meta.inf": // the node deletes the group, and may crash halfway
		*r = replica{term: r.term, termAt: r.termAt, lostTerm: r.lostTerm, lostLog: later(r.held, r.lostLog)}
	case op == "create" && path.Dir(below) == "snapshots":
		g.emit(SnapshotWrite, node, g.leader())
	case op == "truncate" && path.Ext(below) == ".blk":
		g.emit(Truncation, node, g.leader())
	}
}

// kindOfFile returns a label that is shared by files with the same purpose, such as "S- tav.idx", "obs o.dat"
// or "streams .blk".
func kindOfFile(file string) string {
	owners := []string{MetaGroup, "/S-", "/C-", "/obs/", "/streams/", ""}
	owner := owners[slices.IndexFunc(owners, func(part string) bool { return strings.Contains(file, part) })]
	name := path.Base(file)
	if path.Ext(name) == "" { // a directory, whose name may be random
		name = ""
	}
	return strings.Trim(owner, "/") + " " + strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, name)
}

func later(a, b position) position {
	if a.Covers(b) {
		return a
	}
	return b
}

// A Disk has the files of a node.
type Disk interface {
	Files(dir string) []string // all files below dir, recursively
	Read(file string) ([]byte, error)
}

// Inspect checks at the end of a run that a node's files contain the membership and the entries that it has
// acked.
func (m *Monitor) Inspect(node int, d Disk) {
	if m.undecodable != "" || m.distrusted.has(node) {
		return
	}
	files := map[string][]string{}
	for _, file := range d.Files("/") {
		if _, below, ok := strings.Cut(file, groupsDir); ok {
			name, _, _ := strings.Cut(below, "/")
			files[name] = append(files[name], file)
		}
	}
	for _, g := range m.sortedGroups() {
		own := files[g.name]
		peers := find(own, "peers.idx")
		if peers != "" && g.domain == m.nodes[node].domain && g.config().members.has(node) {
			g.inspectMembers(node, d, peers)
			if find(own, "meta.inf") != "" && find(own, "meta.key") == "" { // neither in memory nor encrypted
				g.inspectLog(node, d, own)
			}
		}
	}
}

func find(files []string, name string) string {
	if i := slices.IndexFunc(files, func(file string) bool { return path.Base(file) == name }); i >= 0 {
		return files[i]
	}
	return ""
}

// inspectMembers compares the node's peers file with the membership in the log. It applies only if the node has
// the newest leader's whole log and all of it is committed.
func (g *group) inspectMembers(node int, d Disk, file string) {
	b, err := d.Read(file)
	if last := g.leaderTerms[g.newest].last; err != nil || g.m.before215 ||
		g.replicas[node].held != last || g.committed != last {
		return
	}
	peers, _ := decodeMembers(b)
	if stored, c := g.members(peers...), g.config(); c.complete() && stored != c.members {
		g.blame(node, MembersDiffer, "ends with the members %s, but by its log they are %s", g.m.list(stored),
			g.m.list(c.members))
	}
}

// inspectLog checks that the node's block files contain every entry after its snapshot, up to its safe
// position.
func (g *group) inspectLog(node int, d Disk, files []string) {
	var snapshot uint64
	stored := map[uint64]appendEntry{}
	for _, file := range files {
		var p position
		if _, err := fmt.Sscanf(path.Base(file), "snap.%d.%d", &p.Term, &p.Index); err == nil {
			snapshot = max(snapshot, p.Index)
		} else if path.Ext(file) == ".blk" {
			block, err := d.Read(file)
			if err != nil {
				return
			}
			readBlock(block, stored)
		}
	}
	for p := g.replicas[node].safe; p.Index > snapshot; p.Index-- {
		want, known := g.entries[p]
		switch got, ok := stored[p.Index]; {
		case !known:
			return
		case !ok:
			g.blame(node, CommitLost, "ends without the committed %s in its files", describe(p))
		case got.last() != p || got.sum != want.sum:
			g.blame(node, EntriesDiffer, "ends with another entry in its files than the committed %s", describe(p))
		}
		p.Term = want.previousTerm
	}
}

// readBlock adds the entries of a file store block to into, by index. Each entry is a record without a subject:
//
//	length(4) sequence(8) timestamp(8) 0(2) entry checksum(8)
func readBlock(b []byte, into map[uint64]appendEntry) {
	const head, sum = 22, 8
	for len(b) >= head+sum {
		size := int(le.Uint32(b))
		if size < head+sum || size > len(b) {
			return
		}
		if a, ok := decodeAppend(b[head : size-sum]); ok {
			into[le.Uint64(b[4:])] = a
		}
		b = b[size:]
	}
}
