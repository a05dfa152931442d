package raft

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/store"
)

const (
	n1 = iota
	n2
	n3
	n4
	stream = "S-R3F-abcdefgh"
)

// A trace writes the traffic of a group as nats-server does. The group has n1 to n3; n4 is spare.
type trace struct {
	*Monitor
	group  string
	starts [4]int // each start has other connections
	lost   bool   // what is sent does not arrive
}

func newTrace() *trace { return &trace{Monitor: New(cluster.Single(3, 1)), group: stream} }

func pos(term, index uint64) position { return position{Term: term, Index: index} }

func peerOf(n int) string { return store.PeerID(fmt.Sprint("n", n+1)) }

func numbers(b []byte, all ...uint64) []byte {
	for _, n := range all {
		b = le.AppendUint64(b, n)
	}
	return b
}

// write sends data in two segments.
func (t *trace) write(from, to int, data string) {
	a, b := fmt.Sprintf("n%d:%d", from+1, 30000+t.starts[from]), fmt.Sprintf("n%d:6222", to+1)
	for _, segment := range []string{data[:len(data)/2], data[len(data)/2:]} {
		if t.Sent(a, b, []byte(segment)); !t.lost {
			t.OnBytesArrived(a, b, len(segment))
		}
	}
}

func (t *trace) send(from, to int, subjects string, b []byte) {
	t.write(from, to, fmt.Sprintf("PING\r\nRMSG $SYS %s %d\r\n%s\r\n", subjects, len(b), b))
}

func (t *trace) inbox(kind string, n int) string { return fmt.Sprint("$NRG.R.", kind, t.group, n) }

func (t *trace) campaign(n int, term uint64, last position) {
	t.send(n, (n+1)%3, "$NRG.V."+t.group+" "+t.inbox("v", n),
		append(numbers(nil, term, last.Term, last.Index), peerOf(n)...))
}

const denied, granted, grantedEmpty = 0, 1, 3

func (t *trace) vote(n, candidate int, term uint64, flags byte) {
	t.send(n, candidate, t.inbox("v", candidate), append(append(numbers(nil, term), peerOf(n)...), flags))
}

func encodeAppend(n int, term, commit uint64, previous position, parts ...entryPart) []byte {
	b := le.AppendUint16(numbers([]byte(peerOf(n)), term, commit, previous.Term, previous.Index), uint16(len(parts)))
	for _, p := range parts {
		b = append(append(le.AppendUint32(b, uint32(1+len(p.data))), p.kind), p.data...)
	}
	return append(b, 0)
}

func (t *trace) append(n int, term, commit uint64, previous position, parts ...entryPart) {
	t.send(n, (n+1)%3, "$NRG.AE."+t.group+" "+t.inbox("a", n), encodeAppend(n, term, commit, previous, parts...))
}

func (t *trace) ack(n, leader int, last position) {
	t.send(n, leader, "_GR_.abcdef.ghijkl."+t.inbox("a", leader),
		append(append(numbers(nil, last.Term, last.Index), peerOf(n)...), 1))
}

func (t *trace) askForEntries(n, leader int, last position) {
	t.send(n, leader, t.inbox("a", leader)+" "+t.inbox("c", n),
		append(append(numbers(nil, last.Term, last.Index), peerOf(n)...), 0))
}

func members(nodes ...int) entryPart {
	b := le.AppendUint32(le.AppendUint32(nil, uint32(len(nodes))), uint32(len(nodes)))
	for _, n := range nodes {
		b = append(b, peerOf(n)...)
	}
	return entryPart{partMembers, b}
}

func normal(text string) entryPart { return entryPart{partNormal, []byte(text)} }

// elect makes a node the leader with one more vote.
func (t *trace) elect(n, voter int, term uint64, last position) {
	t.campaign(n, term, last)
	t.vote(voter, n, term, granted)
	t.append(n, term, 0, last, members(n1, n2, n3))
}

// commitTwo leaves n1 the leader of term 1. All have entry 1; n1 and n2 have the committed entry 2.
func (t *trace) commitTwo() {
	t.elect(n1, n2, 1, pos(0, 0))
	t.ack(n3, n1, pos(1, 1))
	t.append(n1, 1, 1, pos(1, 1), normal("a"))
	t.ack(n2, n1, pos(1, 2))
	t.append(n1, 1, 2, pos(1, 2))
}

func (t *trace) dir() string { return "jetstream/$SYS/_js_/" + t.group }

// restartInMemory starts a node again with its votes and without its log.
func (t *trace) restartInMemory(n int) {
	t.starts[n]++
	t.OnFileChange(n, "mkdir", t.dir()+"/snapshots")
}

type disk map[string][]byte

func (d disk) Files(string) []string { return slices.Sorted(maps.Keys(d)) }

func (d disk) Read(file string) ([]byte, error) {
	if b, ok := d[file]; ok {
		return b, nil
	}
	return nil, os.ErrNotExist
}

// disk has a log with the members and then normal entries, all of term 1.
func (t *trace) disk(peers entryPart, texts string) disk {
	var block []byte
	parts := []entryPart{members(n1, n2, n3)}
	for text := range strings.FieldsSeq(texts) {
		parts = append(parts, normal(text))
	}
	for i, p := range parts {
		e := encodeAppend(n1, 1, 0, pos(min(1, uint64(i)), uint64(i)), p)
		block = le.AppendUint16(numbers(le.AppendUint32(block, uint32(30+len(e))), uint64(i+1), 0), 0)
		block = numbers(append(block, e...), 0)
	}
	return disk{t.dir() + "/peers.idx": peers.data, t.dir() + "/meta.inf": nil, t.dir() + "/msgs/1.blk": block}
}
