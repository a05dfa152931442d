package raft

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

const excused = "not examined"

// Each trace continues from [trace.commitTwo].
var traces = []struct {
	name, want string
	play       func(t *trace)
}{
	{"a change of leader", "", func(t *trace) {
		t.append(n1, 1, 2, pos(1, 2), normal("never committed"))
		t.elect(n2, n3, 2, pos(1, 2))
		t.ack(n3, n2, pos(2, 3))
		t.append(n2, 2, 3, pos(2, 3))
		t.append(n1, 1, 2, pos(1, 3)) // it has not heard yet
	}},
	{"two leaders", TwoLeaders, func(t *trace) { t.append(n3, 1, 0, pos(1, 1)) }},
	{"a second vote after a restart", TwoVotes, func(t *trace) {
		t.starts[n2]++
		t.campaign(n2, 1, pos(1, 2))
	}},
	{"a second vote with a new disk", excused, func(t *trace) {
		t.OnFileChange(n2, "mkdir", t.dir())
		t.campaign(n2, 1, pos(0, 0))
	}},
	{"a second vote with a damaged disk", excused, func(t *trace) {
		t.AllowStateLoss(n2)
		t.campaign(n2, 1, pos(1, 2))
	}},
	{"a lower term after a restart", TermWentBack, func(t *trace) {
		t.campaign(n2, 5, pos(1, 2))
		t.starts[n2]++
		t.campaign(n2, 2, pos(1, 2))
	}},
	{"a lower term on a slower connection", "", func(t *trace) {
		t.campaign(n2, 5, pos(1, 2))
		t.vote(n2, n1, 1, granted)
	}},
	{"a vote that has not arrived", NoMajority, func(t *trace) {
		t.lost = true
		t.elect(n2, n3, 2, pos(1, 2))
	}},
	{"the vote of a stranger", NoMajority, func(t *trace) { t.elect(n2, n4, 2, pos(1, 2)) }},
	{"a quorum that an operator has lowered", excused, func(t *trace) {
		t.OnLogLine(n2, "[WRN] RAFT [abc - "+stream+"] Evicted peers [x y], cluster size is now 1")
		t.elect(n2, n4, 2, pos(1, 2))
	}},
	{"a vote for an old log", StaleVote, func(t *trace) { t.elect(n3, n2, 2, pos(1, 1)) }},
	{"a vote after a loss of memory", excused, func(t *trace) {
		t.restartInMemory(n2)
		t.elect(n3, n2, 2, pos(1, 1))
	}},
	{"a new log after all have lost their memory", "", func(t *trace) {
		for n := range 3 {
			t.restartInMemory(n)
		}
		t.campaign(n3, 2, pos(0, 0))
		t.vote(n1, n3, 2, grantedEmpty)
		t.vote(n2, n3, 2, grantedEmpty)
		t.append(n3, 2, 0, pos(0, 0), members(n1, n2, n3))
		t.ack(n1, n3, pos(2, 1))
		t.append(n3, 2, 1, pos(2, 1))
	}},
	{"a majority with an empty log", StaleLeader, func(t *trace) {
		t.restartInMemory(n2)
		t.campaign(n3, 2, pos(1, 1))
		t.vote(n2, n3, 2, grantedEmpty)
		t.append(n3, 2, 0, pos(1, 1), members(n1, n2, n3))
	}},
	{"a commit that a later leader lacks", StaleLeader, func(t *trace) {
		t.append(n1, 1, 2, pos(1, 2), normal("b"))
		t.ack(n3, n1, pos(1, 3))
		t.campaign(n2, 2, pos(1, 2))
		t.vote(n3, n2, 2, granted)
		t.append(n2, 2, 2, pos(1, 2), members(n1, n2, n3))
		t.append(n1, 1, 3, pos(1, 3))
	}},
	{"an entry that changes in a catch-up", EntriesDiffer, func(t *trace) {
		t.askForEntries(n3, n1, pos(1, 1))
		t.send(n1, n3, t.inbox("c", n3), encodeAppend(n1, 1, 1, pos(1, 1), normal("x")))
	}},
	{"a candidate without its commit", CommitLost, func(t *trace) { t.campaign(n2, 2, pos(1, 1)) }},
	{"a follower without its commit", CommitLost, func(t *trace) { t.askForEntries(n2, n1, pos(1, 1)) }},
	{"a follower that lost its memory", "", func(t *trace) {
		t.restartInMemory(n2)
		t.askForEntries(n2, n1, pos(0, 0))
	}},
	{"a commit with the ack of a stranger", NoQuorum, func(t *trace) {
		t.append(n1, 1, 2, pos(1, 2), normal("b"))
		t.ack(n4, n1, pos(1, 3))
		t.append(n1, 1, 3, pos(1, 3))
	}},
	{"a commit with an ack that has not arrived", NoQuorum, func(t *trace) {
		t.append(n1, 1, 2, pos(1, 2), normal("b"))
		t.lost = true
		t.ack(n2, n1, pos(1, 3))
		t.append(n1, 1, 3, pos(1, 3))
	}},
	{"a commit with the quorum of fewer members", NoQuorum, func(t *trace) {
		t.append(n1, 1, 2, pos(1, 2), entryPart{partAdd, []byte(peerOf(n4))})
		t.ack(n2, n1, pos(1, 3))
		t.append(n1, 1, 3, pos(1, 3))
	}},
	{"a removed leader that counts itself", NoQuorum, func(t *trace) {
		t.append(n1, 1, 2, pos(1, 2), entryPart{partRemove, []byte(peerOf(n1))})
		t.ack(n2, n1, pos(1, 3))
		t.append(n1, 1, 3, pos(1, 3))
	}},
	{"a commit that the leader had not told", "", func(t *trace) {
		t.append(n1, 1, 2, pos(1, 2), normal("b"))
		t.ack(n2, n1, pos(1, 3))
		t.elect(n1, n3, 2, pos(1, 3))
		t.append(n1, 2, 3, pos(2, 4))
	}},
	{"two changes at once", TwoChanges, func(t *trace) {
		t.append(n1, 1, 2, pos(1, 2), entryPart{partAdd, []byte(peerOf(n4))})
		t.append(n1, 1, 2, pos(1, 3), entryPart{partRemove, []byte(peerOf(n3))})
	}},
	{"a leader with other members than its log", MembersDiffer, func(t *trace) {
		t.campaign(n2, 2, pos(1, 2))
		t.vote(n1, n2, 2, granted)
		t.append(n2, 2, 2, pos(1, 2), members(n1, n2))
	}},
	{"elections without end", ElectionStalled, func(t *trace) {
		t.ExpectLeaders(true)
		for term := range uint64(maxFailedElections(3) + 1) {
			t.campaign(n3, 2+term, pos(1, 1))
			t.vote(n2, n3, 2+term, denied)
		}
	}},
	{"elections whose requests arrive together", "", func(t *trace) {
		t.ExpectLeaders(true)
		terms := uint64(2 * maxFailedElections(3))
		for term := range terms {
			t.campaign(n3, 2+term, pos(1, 1))
		}
		for term := range terms {
			t.vote(n2, n3, 2+term, denied)
		}
	}},
	{"elections without a quorum", "", func(t *trace) {
		t.ExpectLeaders(true)
		for term := range uint64(2 * maxFailedElections(3)) {
			t.campaign(n3, 2+term, pos(1, 1))
		}
	}},
	{"sound files", "", func(t *trace) { t.InspectDisk(n2, t.disk(members(n1, n2, n3), "a")) }},
	{"files with other members", MembersDiffer, func(t *trace) { t.InspectDisk(n2, t.disk(members(n1, n2), "a")) }},
	{"files with another entry", EntriesDiffer, func(t *trace) { t.InspectDisk(n2, t.disk(members(n1, n2, n3), "x")) }},
	{"files without an entry", CommitLost, func(t *trace) { t.InspectDisk(n2, t.disk(members(n1, n2, n3), "")) }},
	{"files that were being deleted", "", func(t *trace) {
		t.OnFileChange(n2, "unlink", t.dir()+"/meta.inf")
		t.InspectDisk(n2, t.disk(members(n1, n2, n3), ""))
	}},
	{"files with a snapshot", "", func(t *trace) {
		d := t.disk(members(n1, n2, n3), "")
		d[t.dir()+"/snapshots/snap.1.2"] = nil
		t.InspectDisk(n2, d)
	}},
	{"the probe of a half-open connection", "", func(t *trace) { t.write(n1, n3, "\n\n") }},
	{"TLS", excused, func(t *trace) { t.write(n1, n3, "\x16\x03\x01") }},
	{"compression", excused, func(t *trace) { t.write(n1, n3, "\xff\x06\x00\x00S2sTwO") }},
	{"an older release", excused, func(t *trace) { t.write(n1, n3, `INFO {"version":"2.12.1"}`+"\r\n") }},
}

// All traces branch from one monitor, so they also show that clones share nothing.
func TestRules(t *testing.T) {
	root := newTrace()
	root.commitTwo()
	for _, c := range traces {
		t.Run(c.name, func(t *testing.T) {
			tr := *root
			tr.Monitor = root.Clone()
			c.play(&tr)
			got := ""
			if v := tr.Violations(); len(v) > 0 {
				got = v[0].Code
				if want := strings.HasPrefix(c.name, "files "); v[0].OnDisk != want {
					t.Errorf("OnDisk is %t, want %t", v[0].OnDisk, want)
				}
			} else if len(tr.NotExamined()) > 0 {
				got = excused
			}
			if got != c.want {
				t.Errorf("got %q, want %q: %v %v", got, c.want, tr.Violations(), tr.NotExamined())
			}
		})
	}
}

func TestAViolationNamesItsStreamOrConsumer(t *testing.T) {
	for assignment, want := range map[string]string{
		`{"stream":{"name":"ORDERS"},"group":{"name":"` + stream + `"}}`:    "of stream ORDERS, both n1 and n3",
		`{"name":"C1","stream":"ORDERS","group":{"name":"` + stream + `"}}`: "of consumer ORDERS > C1, both n1 and n3",
	} {
		tr := newTrace()
		tr.group = MetaGroup
		tr.commitTwo()
		tr.append(n1, 1, 2, pos(1, 2), normal("\x00"+assignment))
		tr.group = stream
		tr.commitTwo()
		tr.append(n3, 1, 0, pos(1, 1))
		if v := tr.Violations(); len(v) != 1 || !strings.Contains(v[0].Text, want) {
			t.Errorf("got %v, want %q", v, want)
		}
	}
}

func TestMomentsAndStates(t *testing.T) {
	tr := newTrace()
	var got []Kind
	tr.OnMoment = func(m Moment) { got = append(got, m.Kind) }
	tr.commitTwo()
	tr.append(n1, 1, 2, pos(1, 2), normal("never committed"))
	tr.elect(n2, n3, 2, pos(1, 2))
	tr.askForEntries(n3, n2, pos(1, 1))
	tr.send(n2, n3, tr.inbox("c", n3),
		encodeAppend(n2, 2, 2, pos(1, 2), entryPart{partSnapshot, nil}, members(n1, n2, n3)))
	tr.OnFileChange(n3, "create", tr.dir()+"/snapshots/snap.1.2.tmp")
	want := []Kind{Campaign, Vote, Elected, Append, Commit, Append, Campaign, Vote, Elected, CatchUp, SnapshotSent,
		FileChange, SnapshotWrite}
	if !slices.Equal(got, want) {
		t.Errorf("got the moments %q, want %q", got, want)
	}
	if s := tr.States(); len(s) != 1 || !strings.Contains(s[0], "1 deposed, 1 diverged, 1 catching up") {
		t.Errorf("got the states %q", s)
	}
}

// The first leader knows only itself, and adds a second member. The third node may still vote.
func TestAGroupThatFormsElectsByItsConfiguredSize(t *testing.T) {
	for size, wrong := range map[uint32]bool{3: false, 2: true} {
		tr, first := newTrace(), members(n1)
		le.PutUint32(first.data, size)
		tr.campaign(n1, 1, pos(0, 0))
		tr.vote(n2, n1, 1, granted)
		tr.append(n1, 1, 0, pos(0, 0), first)
		tr.append(n1, 1, 0, pos(1, 1), entryPart{partAdd, []byte(peerOf(n2))})
		tr.campaign(n2, 2, pos(1, 2))
		tr.vote(n3, n2, 2, granted)
		tr.append(n2, 2, 0, pos(1, 2))
		if v := tr.Violations(); (len(v) == 1 && v[0].Code == NoMajority) != wrong || !wrong && len(v) > 0 {
			t.Errorf("a configured size of %d: %v", size, v)
		}
	}
}

func TestAMomentSaysWhatItIsAbout(t *testing.T) {
	tr := newTrace()
	tr.commitTwo()
	tr.group = MetaGroup
	tr.elect(n3, n2, 1, pos(0, 0))
	var got []Moment
	tr.OnMoment = func(m Moment) { got = append(got, m) }
	tr.append(n3, 1, 0, pos(1, 1),
		normal("\x00"+`{"client":{"acc":"A"},"stream":{"name":"ORDERS"},"group":{"name":"`+stream+`"}}`))
	tr.group = stream
	tr.append(n1, 1, 2, pos(1, 2), entryPart{partRemove, []byte(peerOf(n2))})
	tr.OnFileChange(n2, "rename", tr.dir()+"/snapshots/snap.1.20")
	tr.OnFileChange(n2, "write", "jetstream/A/streams/ORDERS/obs/C1/o.dat")
	tr.OnLogLine(n2, "hello")
	all, rest, orders := []int{n1, n2, n3}, []int{n1, n3}, Asset{Account: "A", Stream: "ORDERS"}
	want := []Moment{
		{Assignment, MetaGroup, n3, n1, all, Asset{}, ""},
		{Append, MetaGroup, n3, UnknownNode, all, Asset{}, ""},
		{MembershipChange, stream, n1, n2, rest, orders, ""},
		{FileChange, stream, n2, n1, rest, orders, "rename S- snap.."},
		{FileChange, MetaGroup, n2, n3, all, Asset{}, "write obs o.dat"},
		{LogLine, MetaGroup, n2, n3, all, Asset{}, "hello"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got the moments\n%v, want\n%v", got, want)
	}
}
