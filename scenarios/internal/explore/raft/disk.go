package raft

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"
)

// This file is the part of the Raft safety monitor that follows the nodes' disks. During a run, file changes reveal
// when a node deliberately discards its Raft state, which releases it from its earlier votes and acks. At the end, the
// files are compared with what the node acked.
//
// A group's directory, .../_js_/GROUP, contains peers.idx (the members), tav.idx (the term and vote),
// snapshots/snap.TERM.INDEX and, for a log on disk, meta.inf and *.blk files. meta.key marks an encrypted log.

// groupsDir has a directory for each of a node's groups.
const groupsDir = "/_js_/"

// OnFileChange processes a change that a node makes to its disk. op is an operation such as "mkdir" or "truncate".
func (m *Monitor) OnFileChange(node int, op, file string) {
	_, inGroupsDir, isRaftFile := strings.Cut(file, groupsDir)
	name, inGroup, _ := strings.Cut(inGroupsDir, "/")
	g := m.group(node, cmp.Or(name, MetaGroup)) // other files count as the meta group's
	if m.OnMoment != nil {
		g.emitDetail(FileChange, node, g.leader(), op+" "+kindOfFile(file))
	}
	if !isRaftFile {
		return
	}
	switch {
	case op == "mkdir" && inGroup == "": // the node is new to the group, or had left it
		g.replicas[node].forgetVoteAndLog()
		g.emit(Join, node, g.leader())
	case op == "mkdir" && inGroup == "snapshots", // an in-memory log starts empty
		op == "unlink" && inGroup == "meta.inf": // the node deletes the group, and may crash halfway
		g.replicas[node].forgetLog()
	case op == "create" && path.Dir(inGroup) == "snapshots":
		g.emit(SnapshotWrite, node, g.leader())
	case op == "truncate" && path.Ext(inGroup) == ".blk":
		g.emit(Truncation, node, g.leader())
	}
}

// forgetVoteAndLog releases the node from its votes and acks. It keeps only a record of how much the node has lost.
func (r *replica) forgetVoteAndLog() {
	*r = replica{termAtVoteLoss: max(r.term, r.termAtVoteLoss), ackedAtLogLoss: later(r.lastAcked, r.ackedAtLogLoss)}
}

// forgetLog releases the node from its acks. The node is still held to the highest term in which it voted or led.
func (r *replica) forgetLog() {
	*r = replica{term: r.term, termStamp: r.termStamp, termAtVoteLoss: r.termAtVoteLoss,
		ackedAtLogLoss: later(r.lastAcked, r.ackedAtLogLoss)}
}

// kindOfFile returns a label that is shared by files with the same purpose, such as "S- tav.idx", "obs o.dat"
// or "streams .blk".
func kindOfFile(file string) string {
	// S- and C- begin the names of stream and consumer groups, and obs holds consumers' files. "" matches the rest.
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

// later returns the more up-to-date of two log positions, by Raft's comparison of term and index.
func later(a, b position) position {
	if a.Covers(b) {
		return a
	}
	return b
}

// A Disk gives access to a node's files.
type Disk interface {
	Files(dir string) []string // all files below dir, recursively
	Read(file string) ([]byte, error)
}

// InspectDisk checks at the end of a run that a node's files contain the membership and the entries that it has
// acked.
func (m *Monitor) InspectDisk(node int, d Disk) {
	if m.whyUndecodable != "" || m.mayLoseState.has(node) { // unreadable traffic, or a fault may have destroyed its data
		return
	}
	files := map[string][]string{}
	for _, file := range d.Files("/") {
		if _, below, ok := strings.Cut(file, groupsDir); ok {
			name, _, _ := strings.Cut(below, "/")
			files[name] = append(files[name], file)
		}
	}
	earlier := len(m.violations)
	for _, g := range m.sortedGroups() {
		groupFiles := files[g.name]
		peers := find(groupFiles, "peers.idx")
		isMember := g.domain == m.nodes[node].domain && g.config().members.has(node)
		if peers == "" || !isMember {
			continue
		}
		g.inspectMembers(node, d, peers)
		logOnDisk := find(groupFiles, "meta.inf") != ""
		encrypted := find(groupFiles, "meta.key") != ""
		if logOnDisk && !encrypted {
			g.inspectLog(node, d, groupFiles)
		}
	}
	for i := earlier; i < len(m.violations); i++ {
		m.violations[i].OnDisk = true
	}
}

// find returns the first of files whose base name is name, or "".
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
	if err != nil || g.monitor.hasPre215Server { // older servers also change the membership outside the log
		return
	}
	if last := g.leaderTerms[g.newestTerm].last; g.replicas[node].lastAcked != last || g.committed != last {
		return
	}
	peers, _ := decodeMembers(b)
	if stored, c := g.members(peers...), g.config(); c.complete() && stored != c.members {
		g.reportNodeViolation(node, MembersDiffer, "ends with the members %s, but by its log they are %s",
			g.monitor.formatNodes(stored), g.monitor.formatNodes(c.members))
	}
}

// inspectLog checks that the node's block files contain every entry after its snapshot, up to mustKeep: the
// highest committed entry that it has held.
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
	// Walk back through the entries that the monitor saw in the traffic, as far as it has seen them.
	for p := g.replicas[node].mustKeep; p.Index > snapshot; p.Index-- {
		want, known := g.entries[p]
		switch got, ok := stored[p.Index]; {
		case !known:
			return
		case !ok:
			g.reportNodeViolation(node, CommitLost, "ends without the committed %s in its files", describe(p))
		case got.last() != p || got.sum != want.sum:
			g.reportNodeViolation(node, EntriesDiffer, "ends with another entry in its files than the committed %s", describe(p))
		}
		p.Term = want.previousTerm
	}
}

// readBlock adds the entries of a file store block to into, by index. Each entry is a record without a subject:
//
//	length(4) sequence(8) timestamp(8) 0(2) entry checksum(8)
func readBlock(b []byte, into map[uint64]appendEntry) {
	const head, sum = 22, 8 // bytes before and after the entry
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
