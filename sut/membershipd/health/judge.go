package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
)

// Ages up to which an observation counts. A node must report a lost quorum within 5 s. The limits
// leave room for a loaded machine.
const (
	// SeenLimit is for the last sign of a peer or a group's leader. Raft heartbeats come every
	// second.
	SeenLimit = 3 * time.Second
	// ProbeLimit is for the start of the last successful write through a quorum. The probe writes
	// every second.
	ProbeLimit = 3500 * time.Millisecond
	// DiskLimit is for the start of the last synced write in the data directory. The probe writes
	// every second.
	DiskLimit = 5 * time.Second
	// StaleLimit is for a judgement. An older one means that the evaluator hangs or the process was
	// suspended.
	StaleLimit = 2 * time.Second
	// ElectionLimit is for the last successful write when a node decides whether to take clients.
	// Without fast failover an election takes 4 to 9 s, and clients survive it.
	ElectionLimit = 15 * time.Second
)

// Never is the age of something that has not happened since the process started.
const Never = time.Duration(-1)

// Facts is everything that a judgement depends on, observed at one moment. Ages can be Never.
type Facts struct {
	Node         string
	ClusterSize  int  // number of configured routes
	ShuttingDown bool //
	Gathering    bool // the store is new, and the embedded server waits for all nodes
	Started      bool // the embedded server runs
	JetStream    bool // JetStream is enabled
	Internal     bool // the control plane is connected to the embedded server
	Meta         Group
	Peers        []PeerFacts
	Buckets      []BucketFacts // the six buckets, then the audit stream
	ProbeAge     time.Duration
	DiskAge      time.Duration // since the start of the last synced write in the data directory
	DiskError    string        // of the last finished attempt; "" for none
	Store        string        // why the store keeps the embedded server from starting; "" for nothing
	Losses       int           // streams that lost messages, until a person removes the reports
	WantReplicas int
	Sync         string
	UsersLoaded  bool // all records about users were read since the process started
	RouteRefused bool // another node refused this node's password for routes a moment ago
	SeedPending  bool // this node has a seed file, and the cluster has not decided about it yet
	Enforce      bool
	Data         *DataFacts // nil to judge the control plane alone
	NewCluster   string     // what --new-cluster waits for, or why it is ignored; "" without the flag
	Space        string     // says that the disk is down to its reserve; "" if it has room
}

// Group is a Raft group as this node's member sees it.
type Group struct {
	Exists    bool
	Size      int    // members, according to the group
	Leader    string // "" if unknown
	IsLeader  bool
	Fresh     bool // the log is empty: the group never formed with this node
	Current   bool // all committed entries are applied here
	Lag       uint64
	MemberAge map[string]time.Duration // by node name; a follower knows only its leader's
}

// PeerFacts is what this node knows of another node, apart from Raft.
type PeerFacts struct {
	Name      string
	Age       time.Duration // of its last heartbeat
	Connected bool
	Told      bool // it published its statistics since the newest route to it came up
}

// Running reports whether the node has a route to this one, and sends heartbeats.
func (p PeerFacts) Running() bool { return p.Connected && fresh(p.Age, SeenLimit) }

// BucketFacts is what this node knows of a bucket or the audit stream.
type BucketFacts struct {
	Name      string
	Audit     bool
	Local     bool          // this node has a replica; Group is its Raft group if Replicas > 1
	Replicas  int           // configured; 0 if unknown
	Group     Group         //
	Leader    string        // as the leader itself reports it, for a bucket without a local replica
	RemoteAge time.Duration // since the leader last answered, for a bucket without a local replica
	Bytes     uint64        // size of the messages in the local replica, or else in the leader's
	MaxBytes  uint64        // 0 if unknown
}

// Judgement is the result of Judge.
type Judgement struct {
	Ready   bool
	Reasons []string // why it is not ready
	Serves  bool     // it is ready, or lacks only disk space, or copies of streams and consumers
	// Rejects says why load balancers must not send clients to the node. An election is no reason:
	// it would take every node out of rotation at once.
	Rejects []string
	Quorum  Quorum
	Peers   []Peer
	Buckets []Bucket
	Audit   Bucket
	Posture Posture
	Data    Data
}

// Judge decides whether a node is ready. What is unknown counts against the node.
func Judge(f Facts) Judgement {
	j := Judgement{Quorum: Quorum{Need: f.ClusterSize/2 + 1}}
	j.judgePeers(f)
	j.judgeProcess(f)
	if f.Started && f.JetStream {
		j.judgeMeta(f)
		j.judgeBuckets(f)
		j.judgeProbe(f)
		j.judgeUsers(f)
	}
	j.judgeDisk(f)
	j.judgeTraffic(f)
	j.judgePosture(f)
	j.Serves = len(j.Reasons) == 0
	if f.Space != "" {
		j.refuse("%s", f.Space)
	}
	j.judgeData(f)
	j.Ready = len(j.Reasons) == 0
	return j
}

func (j *Judgement) refuse(format string, args ...any) {
	j.Reasons = append(j.Reasons, fmt.Sprintf(format, args...))
}

// judgePeers counts the nodes that take part. For a peer that takes a route and a recent heartbeat.
// A meta leader also requires a recent Raft message, because heartbeats can pass where replication
// fails.
func (j *Judgement) judgePeers(f Facts) {
	if f.Started || f.Gathering {
		j.Quorum.Have = 1
	}
	for _, p := range f.Peers {
		_, member := f.Meta.MemberAge[p.Name]
		joins := f.Meta.Exists && !f.Meta.Fresh && !member
		current := p.Running() && !joins
		if f.Meta.IsLeader {
			current = current && fresh(f.Meta.age(p.Name), SeenLimit)
		}
		if f.Meta.Leader == p.Name {
			current = current && fresh(f.Meta.age(p.Name), SeenLimit)
		}
		if current {
			j.Quorum.Have++
		}
		j.Peers = append(j.Peers, Peer{Name: p.Name, SeenSeconds: seconds(p.Age), Current: current, Connected: p.Connected,
			Placeable: p.Connected && p.Told})
	}
}

func (j *Judgement) judgeProcess(f Facts) {
	switch {
	case f.ShuttingDown:
		j.refuse("shutting down")
	case f.Gathering:
		j.judgeGathering(f)
	case f.Store != "":
		j.refuse("%s", f.Store)
	case !f.Started:
		j.refuse("starting: the embedded server does not run yet")
	case !f.JetStream:
		j.refuse("JetStream is not enabled")
	case !f.Internal:
		j.refuse("the control plane's own connection to the embedded server is down")
	}
}

func (j *Judgement) judgeGathering(f Facts) {
	what := "waiting for all nodes"
	if j.Quorum.Have < j.Quorum.Need {
		what = j.noQuorum(f)
	}
	j.refuse("%s%s", what, f.firstStart(j.Quorum.Have))
}

func (j *Judgement) noQuorum(f Facts) string {
	why := fmt.Sprintf("no quorum: %d of %d nodes (%s), need %d", j.Quorum.Have, f.ClusterSize, f.present(j.Peers),
		j.Quorum.Need)
	if f.RouteRefused {
		why += "; another node refuses this node's password: compare the files of --cluster-pass-file"
	}
	return why
}

func (j *Judgement) judgeMeta(f Facts) {
	quorum := j.Quorum.Have >= j.Quorum.Need
	if !quorum {
		j.refuse("%s%s", j.noQuorum(f), f.firstStart(j.Quorum.Have))
	}
	m := f.Meta
	switch {
	case !m.Exists:
		j.refuse("the meta group has not started")
	case m.Leader == "" && quorum:
		j.refuse("no meta leader%s", f.firstStart(j.Quorum.Have))
	case m.Leader == "":
	case !m.IsLeader && !f.connected(m.Leader):
		j.refuse("there is no route to the meta leader %s", m.Leader)
	case !m.IsLeader && !fresh(m.age(m.Leader), SeenLimit):
		j.refuse("the meta leader %s %s", m.Leader, lastHeard(m.age(m.Leader)))
	case !m.Current:
		j.refuse("this node's replica of the meta group is %s behind", english.Plural(int(m.Lag), "entry", "entries"))
	}
	if m.Exists && m.Size != f.ClusterSize {
		j.refuse("the meta group has %s, and %s configured", english.Plural(m.Size, "member", ""),
			english.Plural(f.ClusterSize, "is", "are"))
	}
	if m.excludes() {
		j.refuse(noMember)
	}
}

func (j *Judgement) judgeBuckets(f Facts) {
	for _, b := range f.Buckets {
		why := b.problem(f)
		if why != "" {
			j.refuse("%s: %s", b.Name, why)
		}
		row := Bucket{
			Name: b.Name, Leader: b.leader(), Replicas: b.Replicas, WantReplicas: f.WantReplicas,
			Current: why == "" || b.onlyTooFew(f), Lag: b.Group.Lag, Exists: b.Replicas > 0, Local: b.Local,
			Bytes: b.Bytes, MaxBytes: b.MaxBytes,
		}
		if b.Audit {
			j.Audit = row
			continue
		}
		j.Buckets = append(j.Buckets, row)
	}
	if len(f.Buckets) == 0 {
		j.refuse("nothing is known of the control-plane buckets")
	}
}

func (j *Judgement) judgeProbe(f Facts) {
	switch {
	case f.ProbeAge == Never:
		j.refuse("no write has gone through a quorum since this process started")
	case !fresh(f.ProbeAge, ProbeLimit):
		j.refuse("no write has gone through a quorum for %s", ago(f.ProbeAge))
	}
}

func (j *Judgement) judgeDisk(f Facts) {
	switch {
	case f.DiskError != "":
		j.refuse("the data directory does not take writes: %s", f.DiskError)
	case !f.Started:
	case f.DiskAge == Never:
		j.refuse("nothing was synced in the data directory since this process started")
	case !fresh(f.DiskAge, DiskLimit):
		j.refuse("nothing was synced in the data directory for %s", ago(f.DiskAge))
	}
}

// judgeTraffic decides whether the node can serve clients. An election does not change that.
func (j *Judgement) judgeTraffic(f Facts) {
	process := Judgement{Quorum: j.Quorum, Peers: j.Peers}
	process.judgeProcess(f)
	j.Rejects = process.Reasons
	if len(j.Rejects) > 0 {
		return
	}
	process.judgeDisk(f)
	process.judgeUsers(f)
	switch {
	case f.Meta.excludes():
		process.refuse(noMember)
	case j.Quorum.Have < j.Quorum.Need:
		process.refuse("%s", j.noQuorum(f))
	case !fresh(f.ProbeAge, ElectionLimit):
		process.judgeProbe(f)
	}
	j.Rejects = process.Reasons
}

func (j *Judgement) judgeUsers(f Facts) {
	if f.SeedPending {
		j.refuse("the seed file is not imported yet: no administrator can log in")
	}
	if !f.UsersLoaded {
		j.refuse("the users are not loaded yet")
	}
}

func (j *Judgement) judgePosture(f Facts) {
	var why []string
	if missing := f.ClusterSize - j.Quorum.Have; missing > 0 {
		why = append(why, fmt.Sprintf("%d of %d nodes missing", missing, f.ClusterSize))
		if j.Quorum.Have == j.Quorum.Need {
			why = append(why, "no other node may fail")
		}
	}
	if f.Started && f.JetStream {
		for _, p := range j.Peers {
			if p.Connected && !p.Placeable {
				why = append(why, fmt.Sprintf("new streams cannot be placed on %s: it has not told its resources yet", p.Name))
			}
		}
	}
	least, behind := f.WantReplicas, 0
	for _, b := range append(append([]Bucket(nil), j.Buckets...), j.Audit) {
		least = min(least, b.Replicas)
		if !b.Current || b.Lag > 0 {
			behind++
		}
	}
	if least < min(3, f.ClusterSize) {
		why = append(why, fmt.Sprintf("R%d: each bucket depends on single nodes", least))
	}
	if behind > 0 && least > 0 {
		why = append(why, fmt.Sprintf("%s with replicas that are behind", english.Plural(behind, "stream", "")))
	}
	if f.Losses > 0 {
		why = append(why, fmt.Sprintf("%s lost messages, see \"store\" in the status",
			english.Plural(f.Losses, "stream", "")))
	}
	j.Posture = Posture{State: PostureOK, Why: strings.Join(why, "; "), Sync: f.Sync, Replicas: f.WantReplicas,
		Enforce: f.Enforce, ACL: f.Enforce}
	if len(why) > 0 {
		j.Posture.State = PostureDegraded
	}
}

// problem returns why this node cannot serve the bucket, or "".
func (b BucketFacts) problem(f Facts) string {
	if why := b.outage(f); why != "" {
		return why
	}
	if b.Replicas < f.WantReplicas {
		return fmt.Sprintf("has %d of %s", b.Replicas, english.Plural(f.WantReplicas, "replica", ""))
	}
	return ""
}

// onlyTooFew reports whether the bucket works but has too few replicas.
func (b BucketFacts) onlyTooFew(f Facts) bool {
	return b.outage(f) == "" && b.Replicas < f.WantReplicas
}

func (b BucketFacts) outage(f Facts) string {
	switch {
	case b.Replicas == 0:
		return "not seen yet"
	case !b.Local && !f.connected(b.Leader):
		return fmt.Sprintf("there is no route to its leader %s", b.Leader)
	case !b.Local && !fresh(b.RemoteAge, SeenLimit):
		return fmt.Sprintf("its leader has not answered for %s", ago(b.RemoteAge))
	case !b.Local, b.Replicas == 1:
		return ""
	}
	g := b.Group
	switch {
	case !g.Exists:
		return "this node's replica has not started"
	case g.Leader == "":
		return "no leader"
	case g.IsLeader && 1+g.seen(f) < b.Replicas/2+1:
		return fmt.Sprintf("leader without quorum: %d of %d replicas", 1+g.seen(f), b.Replicas)
	case !g.IsLeader && !f.connected(g.Leader):
		return fmt.Sprintf("there is no route to its leader %s", g.Leader)
	case !g.IsLeader && !fresh(g.age(g.Leader), SeenLimit):
		return fmt.Sprintf("its leader %s %s", g.Leader, lastHeard(g.age(g.Leader)))
	case g.Size != b.Replicas:
		return fmt.Sprintf("its group has %s, and %s configured", english.Plural(g.Size, "member", ""),
			english.Plural(b.Replicas, "is", "are"))
	case !g.Current:
		return fmt.Sprintf("this node's replica is not current (%s behind)", english.Plural(int(g.Lag), "entry", "entries"))
	}
	return ""
}

func (b BucketFacts) leader() string {
	if b.Local && b.Replicas > 1 {
		return b.Group.Leader
	}
	return b.Leader
}

const noMember = "this node is no member of the cluster: it joins now, or it was removed and can be stopped"

// excludes reports whether the group consists of other nodes. They go on sending entries to a node
// that was removed.
func (g Group) excludes() bool { return g.Leader != "" && g.Size > 0 && len(g.MemberAge) >= g.Size }

func (g Group) age(name string) time.Duration {
	if a, ok := g.MemberAge[name]; ok {
		return a
	}
	return Never
}

// connected reports whether there is a route to that node.
func (f Facts) connected(name string) bool {
	for _, p := range f.Peers {
		if p.Name == name {
			return p.Connected
		}
	}
	return false
}

// seen counts the other members with a recent message and a route.
func (g Group) seen(f Facts) int {
	n := 0
	for name, a := range g.MemberAge {
		if fresh(a, SeenLimit) && f.connected(name) {
			n++
		}
	}
	return n
}

// present names the nodes that take part.
func (f Facts) present(peers []Peer) string {
	names := []string{f.Node}
	for _, p := range peers {
		if p.Current {
			names = append(names, p.Name)
		}
	}
	return strings.Join(names, ", ")
}

// firstStart explains why the first start needs all nodes instead of a quorum.
func (f Facts) firstStart(have int) string {
	if !f.Gathering && !f.Meta.Fresh || have >= f.ClusterSize {
		return ""
	}
	if f.NewCluster != "" {
		return "; this node's store is new, and " + f.NewCluster
	}
	return fmt.Sprintf("; this node's store is new, and the first start of a cluster needs all %d nodes (%d here); "+
		"if no node has ever held data, see --new-cluster", f.ClusterSize, have)
}

func fresh(age, limit time.Duration) bool { return age >= 0 && age <= limit }

func lastHeard(age time.Duration) string {
	if age < 0 {
		return "has sent nothing since its route came up"
	}
	return "was last heard of " + ago(age) + " ago"
}

func ago(age time.Duration) string {
	if age < 0 {
		return "ever"
	}
	return age.Round(100 * time.Millisecond).String()
}

func seconds(age time.Duration) float64 {
	if age < 0 {
		return -1
	}
	return age.Seconds()
}
