package seam

import (
	"crypto/cipher"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/gsl"
	"github.com/nats-io/nats-server/v2/server/stree"
	"github.com/nats-io/nats-server/v2/server/thw"
)

// This file lists the private types and fields of nats-server that the daemon's workarounds read or write. Each
// variable looks up one field by reflection at startup, checks its type, and records its offset:
//
//	var raftTerm = find[raft, uint64]("term") // the field term of the server's type raft
//	term := *raftTerm.of(n)
//
// If a release of nats-server removes a field or changes its type, the lookup fails and [CheckLayout] reports it.
// Besides find, allocator returns a function that allocates a private type, and copier one that copies the named
// fields. See fields.go for how they work.

// Each of these types is a placeholder for the server's private type of the same name, so the names must not change.
// Only pointers to them are meaningful. To allocate one, see allocator.
type (
	appendEntry                 opaque
	cache                       opaque
	catchupState                opaque
	client                      opaque
	consumer                    opaque
	consumerAssignment          opaque
	consumerFileStore           opaque
	diskIOSemaphore             opaque
	fileStore                   opaque
	inMsg                       opaque
	inflightSubjectRunningTotal opaque
	interiorDeletes             opaque
	ipQueue[T any]              opaque
	jetStream                   opaque
	jetStreamCluster            opaque
	jsAckMsg                    opaque
	jsOutQ                      opaque
	jsPubMsg                    opaque
	lastSeqSkipList             opaque
	level                       opaque
	lps                         opaque
	memStore                    opaque
	membChange                  opaque
	msgBlock                    opaque
	msgTrace                    opaque
	nextMsgReq                  opaque
	waitQueue                   opaque
	waitingRequest              opaque
	node                        opaque
	nodeInfo                    opaque
	peerState                   opaque
	proposedEntry               opaque
	pubMsg                      opaque
	raft                        opaque
	raftGroup                   opaque
	resp                        opaque
	sourceInfo                  opaque
	stream                      opaque
	streamAssignment            opaque
	subjectFilter               opaque
	subscription                opaque
)

// These types have the same memory layout as the server's types of the same name. checkSameLayout verifies that for
// ddentry, and TestServerHasMirroredStructs for the other two.
type (
	ddentry  MsgID
	snapshot RaftSnapshot
	msgId    struct { //nolint:revive,staticcheck // the server's spelling
		seq uint64
		_   int64
	}
)

// The server.
var (
	serverLock          = find[server.Server, sync.RWMutex]("mu")
	serverInfo          = find[server.Server, server.Info]("info")
	serverJS            = find[server.Server, atomic.Pointer[jetStream]]("js")
	serverDebug         = find[server.Server, int32]("logging.debug")
	serverQueues        = find[server.Server, sync.Map]("ipQueues")
	serverDisk          = find[server.Server, *diskIOSemaphore]("dios") // limits concurrent disk I/O
	serverGroupsLock    = find[server.Server, sync.RWMutex]("rnMu")
	serverGroups        = find[server.Server, map[string]server.RaftNode]("raftNodes")
	serverRoutes        = find[server.Server, map[string][]*client]("routes")
	serverPoolSize      = find[server.Server, int]("routesPoolSize")
	serverListener      = find[server.Server, net.Listener]("listener")
	serverLoopDone      = find[server.Server, chan bool]("done")
	serverRouteListener = find[server.Server, net.Listener]("routeListener")
	serverLeafListener  = find[server.Server, net.Listener]("leafNodeListener")
	serverHTTPListener  = find[server.Server, net.Listener]("http")
	serverWebsockets    = find[server.Server, []string]("websocket.connectURLs")

	serverNodes     = find[server.Server, sync.Map]("nodeToInfo") // peer ID -> nodeInfo
	nodeInfoTags    = find[nodeInfo, jwt.TagList]("tags")
	nodeInfoConfig  = find[nodeInfo, *server.JetStreamConfig]("cfg")
	nodeInfoOffline = find[nodeInfo, bool]("offline")
	nodeInfoStats   = find[nodeInfo, *server.JetStreamStats]("stats")

	sendQueue   = findQueue[*pubMsg]()
	sendClient  = find[pubMsg, *client]("c")
	sendSubject = find[pubMsg, string]("sub")
	sendBody    = find[pubMsg, any]("msg")
)

// Connections and subscriptions.
var (
	clientType       = typeOf[client]()
	newClient        = allocator[client]()
	copyRequest      = copier[client]("srv", "kind", "parseState")
	copyPermissions  = copier[client]("perms", "darray")
	clientLock       = find[client, sync.RWMutex]("mu")
	clientID         = find[client, uint64]("cid")
	clientServer     = find[client, *server.Server]("srv")
	clientAccount    = find[client, *server.Account]("acc")
	clientLastIn     = find[client, time.Time]("lastIn")
	clientRTT        = find[client, time.Duration]("rtt") // updated by each pong
	clientPingsOut   = find[client, int]("ping.out")
	clientReplies    = find[client, map[string]*resp]("replies")
	clientMaxSubs    = find[client, int32]("msubs")
	clientMaxPayload = find[client, int32]("mpay")
	clientMaxPending = find[client, int64]("out.mp")
	clientPending    = find[client, int64]("out.pb")
	clientSubs       = find[client, map[string]*subscription]("subs")
	clientSocket     = find[client, net.Conn]("nc") // nil once the client's buffers are freed

	newSubscription      = allocator[subscription]()
	subSubject           = find[subscription, []byte]("subject")
	subHandler           = find[subscription, msgHandler]("icb")
	sublistRoot          = find[server.Sublist, *level]("root")
	levelLiterals        = find[level, map[string]*node]("nodes")
	levelPartialWildcard = find[level, *node]("pwc")
	levelFullWildcard    = find[level, *node]("fwc")
	nodeNext             = find[node, *level]("next")
	nodeSubs             = find[node, map[*subscription]struct{}]("psubs")
)

// JetStream, and the meta group's assignments of streams (sa) and consumers (ca).
var (
	jsLock          = find[jetStream, sync.RWMutex]("mu")
	jsCluster       = find[jetStream, *jetStreamCluster]("cluster")
	jsRecovering    = find[jetStream, bool]("metaRecovering")
	jsHandlers      = find[jetStream, *server.Sublist]("apiSubs")
	jsStoreUsed     = find[jetStream, int64]("storeUsed")
	jsMemoryUsed    = find[jetStream, int64]("memUsed")
	clusterTerm     = find[jetStreamCluster, uint64]("term")
	clusterWriteErr = find[jetStreamCluster, error]("werr")
	clusterStreams  = find[jetStreamCluster, map[string]map[string]*streamAssignment]("streams")

	saConfig    = find[streamAssignment, *server.StreamConfig]("Config")
	saCreated   = find[streamAssignment, time.Time]("Created")
	saGroup     = find[streamAssignment, *raftGroup]("Group")
	saRestore   = find[streamAssignment, *server.StreamState]("Restore")
	saSubject   = find[streamAssignment, string]("Subject")
	saReply     = find[streamAssignment, string]("Reply")
	saCatchUp   = find[streamAssignment, string]("Sync")
	saErr       = find[streamAssignment, error]("err")
	saConsumers = find[streamAssignment, map[string]*consumerAssignment]("consumers")

	caName    = find[consumerAssignment, string]("Name")
	caConfig  = find[consumerAssignment, *server.ConsumerConfig]("Config")
	caCreated = find[consumerAssignment, time.Time]("Created")
	caGroup   = find[consumerAssignment, *raftGroup]("Group")
	caReply   = find[consumerAssignment, string]("Reply")
	caErr     = find[consumerAssignment, error]("err")

	groupName      = find[raftGroup, string]("Name")
	groupPeers     = find[raftGroup, []string]("Peers")
	groupPreferred = find[raftGroup, string]("Preferred")
	groupNode      = find[raftGroup, server.RaftNode]("node")
)

// A Raft node.
var (
	raftLock          = find[raft, sync.RWMutex]("RWMutex")
	raftAccount       = find[raft, string]("accName")
	raftStorage       = find[raft, server.StorageType]("wtype")
	raftLeader        = find[raft, string]("leader")
	raftVote          = find[raft, string]("vote")
	raftTerm          = find[raft, uint64]("term")
	raftLastTerm      = find[raft, uint64]("pterm")
	raftLastIndex     = find[raft, uint64]("pindex")
	raftCommit        = find[raft, uint64]("commit")
	raftProcessed     = find[raft, uint64]("processed")
	raftPausedCommit  = find[raft, uint64]("hcommit")  // commit index while applying is paused
	raftSnapshotIndex = find[raft, uint64]("papplied") // index of the last snapshot
	raftCatchupGoal   = find[raft, uint64]("hcindex")  // leader's last index at first contact in a term
	raftSize          = find[raft, int]("csz")
	raftQuorum        = find[raft, int]("qn")
	raftObserver      = find[raft, bool]("observer")
	raftScaleUp       = find[raft, bool]("scaleUp")
	raftPaused        = find[raft, bool]("paused")
	raftPreferred     = find[raft, bool]("maybeLeader")
	raftInitializing  = find[raft, bool]("initializing")
	raftActive        = find[raft, time.Time]("active")
	raftQuorumLostAt  = find[raft, time.Time]("llqrt")
	raftCatchup       = find[raft, *catchupState]("catchup")
	raftPeers         = find[raft, map[string]*lps]("peers")
	raftMemberChange  = find[raft, *membChange]("membChange") // the uncommitted membership change
	raftProposals     = find[raft, *ipQueue[*proposedEntry]]("prop")
	raftApplyQueue    = find[raft, *ipQueue[*server.CommittedEntry]]("apply")

	newPeer           = allocator[lps]()
	peerLastHeard     = find[lps, time.Time]("ts")
	peerIndex         = find[lps, uint64]("li")
	changedPeer       = find[membChange, string]("peer")
	catchupIndex      = find[catchupState, uint64]("pindex")
	catchupActive     = find[catchupState, time.Time]("active")
	entryPreviousTerm = find[appendEntry, uint64]("pterm")
	entryParts        = find[appendEntry, []*server.Entry]("entries")
	applyQueue        = findQueue[*server.CommittedEntry]()
	proposalQueue     = findQueue[*proposedEntry]()
	newProposal       = allocator[proposedEntry]()
	copyProposal      = copier[proposedEntry]("reply", "term")
	proposalEntry     = find[proposedEntry, *server.Entry]("Entry")
)

// A stream.
var (
	streamLock           = find[stream, sync.RWMutex]("mu")
	streamWriteLock      = find[stream, sync.RWMutex]("writeMu")
	streamIsolation      = find[stream, sync.RWMutex]("isolateMu")
	streamServer         = find[stream, *server.Server]("srv")
	streamAccount        = find[stream, *server.Account]("acc")
	streamJS             = find[stream, *jetStream]("js")
	streamAssigned       = find[stream, *streamAssignment]("sa")
	streamRaft           = find[stream, server.RaftNode]("node")
	streamStore          = find[stream, server.StreamStore]("store")
	streamLastSeq        = find[stream, uint64]("lseq")
	streamClosed         = find[stream, atomic.Bool]("closed")
	streamFailure        = find[stream, error]("werr")
	streamCatchingUp     = find[stream, atomic.Bool]("catchup")
	streamInterestCheck  = find[stream, atomic.Bool]("cisrun") // an interest check is running
	streamMonitorRunning = find[stream, bool]("inMonitor")
	streamQuit           = find[stream, chan struct{}]("qch")
	streamMonitorQuit    = find[stream, chan struct{}]("mqch")
	streamConfigLock     = find[stream, sync.RWMutex]("cfgMu")
	streamConfig         = find[stream, server.StreamConfig]("cfg")
	streamConsumersLock  = find[stream, sync.RWMutex]("clsMu")
	streamConsumers      = find[stream, []*consumer]("cList")
	streamConsumerNames  = find[stream, map[string]*consumer]("consumers")
	streamByFilter       = find[stream, *gsl.GenericSublist[*consumer]]("csl")
	streamProposalLock   = find[stream, sync.Mutex]("clMu")
	streamInflight       = find[stream, map[string]*inflightSubjectRunningTotal]("inflight")
	streamProposalSeq    = find[stream, uint64]("clseq") // lseq + clfs once all proposals are applied
	streamTerm           = find[stream, uint64]("term")
	streamFailedSeqs     = find[stream, uint64]("clfs") // proposed publishes that got no sequence
	streamIDLock         = find[stream, sync.Mutex]("ddMu")
	streamIDIndex        = find[stream, map[string]*ddentry]("ddmap")
	streamIDs            = find[stream, []*ddentry]("ddarr") // the duplicate window's message IDs
	streamNextID         = find[stream, int]("ddindex")
	streamIDTimer        = find[stream, *time.Timer]("ddtmr")
	streamPreAcks        = find[stream, map[uint64]map[*consumer]struct{}]("preAcks") // acks that precede their message
	streamIn             = find[stream, *ipQueue[*inMsg]]("msgs")
	streamOut            = find[stream, *jsOutQ]("outq")
	streamMirror         = find[stream, *sourceInfo]("mirror")
	streamSources        = find[stream, map[string]*sourceInfo]("sources")
	streamSourceDelay    = find[stream, *time.Timer]("sourcesConsumerSetup")
	streamDirectGets     = []field[stream, *subscription]{
		find[stream, *subscription]("directSub"), find[stream, *subscription]("lastBySub"),
		find[stream, *subscription]("mirrorDirectSub"), find[stream, *subscription]("mirrorLastBySub")}

	inQueue        = findQueue[*inMsg]()
	newInMsg       = allocator[inMsg]()
	inTrace        = find[inMsg, *msgTrace]("mt")
	inSubject      = find[inMsg, string]("subj")
	inReply        = find[inMsg, string]("rply")
	inHeader       = find[inMsg, []byte]("hdr")
	inBody         = find[inMsg, []byte]("msg")
	inSeq          = find[inMsg, uint64]("seq")
	outQueue       = findQueue[*jsPubMsg]()
	outItems       = find[jsOutQ, *ipQueue[*jsPubMsg]]("ipQueue")
	newOutMsg      = allocator[jsPubMsg]()
	outSubject     = find[jsPubMsg, string]("dsubj")
	outHeader      = find[jsPubMsg, []byte]("StoreMsg.hdr")
	outReply       = find[jsPubMsg, string]("reply")
	outMsg         = find[jsPubMsg, server.StoreMsg]("StoreMsg")
	proposedCount  = find[inflightSubjectRunningTotal, uint64]("ops")
	sourceSeq      = find[sourceInfo, uint64]("sseq")
	sourceDelivery = find[sourceInfo, uint64]("dseq")
	sourceKey      = find[server.StreamSource, string]("iname")

	_ = checkSameLayout[ddentry, MsgID]("id", "seq", "ts")
	_ = checkSameLayout[server.StoreMsg, Message]("subj", "hdr", "msg", "buf", "seq", "ts")
)

// A consumer.
var (
	newConsumer           = allocator[consumer]()
	consumerLock          = find[consumer, sync.RWMutex]("mu")
	consumerName          = find[consumer, string]("name")
	consumerServer        = find[consumer, *server.Server]("srv")
	consumerAccount       = find[consumer, *server.Account]("acc")
	consumerJS            = find[consumer, *jetStream]("js")
	consumerStream        = find[consumer, *stream]("mset")
	consumerStreamName    = find[consumer, string]("stream")
	consumerAssigned      = find[consumer, *consumerAssignment]("ca")
	consumerConfig        = find[consumer, server.ConsumerConfig]("cfg")
	consumerStore         = find[consumer, server.ConsumerStore]("store")
	consumerRaft          = find[consumer, server.RaftNode]("node")
	consumerLocal         = find[consumer, bool]("local")
	consumerDirect        = find[consumer, bool]("direct")
	consumerClosed        = find[consumer, bool]("closed")
	consumerFailure       = find[consumer, error]("werr")
	consumerInMonitor     = find[consumer, bool]("inMonitor")
	consumerLeader        = find[consumer, atomic.Bool]("leader")
	consumerTerm          = find[consumer, uint64]("term")
	consumerNextSeq       = find[consumer, uint64]("sseq")
	consumerNextDelivery  = find[consumer, uint64]("dseq")
	consumerAckFloor      = find[consumer, uint64]("asflr")
	consumerDeliveryFloor = find[consumer, uint64]("adflr")
	consumerCheckFloor    = find[consumer, uint64]("chkflr")
	consumerNumPending    = find[consumer, int64]("npc")
	consumerPending       = find[consumer, map[uint64]*server.Pending]("pending")
	consumerRedelivered   = find[consumer, map[uint64]uint64]("rdc")
	consumerAckTimer      = find[consumer, *time.Timer]("ptmr")
	consumerAckTimerEnd   = find[consumer, time.Time]("ptmrEnd")
	consumerLastAck       = find[consumer, time.Time]("lat")
	consumerSignals       = find[consumer, []string]("sigSubs")
	consumerFilters       = find[consumer, []*subjectFilter]("subjf")
	consumerSkipList      = find[consumer, *lastSeqSkipList]("lss") // for last_per_subject
	consumerAcks          = find[consumer, *ipQueue[*jsAckMsg]]("ackMsgs")
	consumerPulls         = find[consumer, *ipQueue[*nextMsgReq]]("nextMsgReqs")
	consumerPullSub       = find[consumer, *subscription]("reqSub")
	consumerResets        = findKeys[consumer]("rsm") // reply subjects of resets that are not yet applied

	stateLock   = find[consumerFileStore, sync.Mutex]("mu")
	stateCipher = find[consumerFileStore, cipher.AEAD]("aek")
	statePath   = find[consumerFileStore, string]("ifn")

	newFilter      = allocator[subjectFilter]()
	filterSubject  = find[subjectFilter, string]("subject")
	filterTokens   = find[subjectFilter, []string]("tokenizedSubject")
	filterWildcard = find[subjectFilter, bool]("hasWildcard")
	skipListSeqs   = find[lastSeqSkipList, []uint64]("seqs")
	skipListResume = find[lastSeqSkipList, uint64]("resume")
	pullQueue      = findQueue[*nextMsgReq]()
	pullReply      = find[nextMsgReq, string]("reply")
	ackQueue       = findQueue[*jsAckMsg]()
	ackSubject     = find[jsAckMsg, string]("subject")
	ackReply       = find[jsAckMsg, string]("reply")
	ackHeader      = find[jsAckMsg, int]("hdr")
	ackMsg         = find[jsAckMsg, []byte]("msg")
)

// A stream's store, and its blocks.
var (
	fieldsInMemory    = findStore[memStore]()
	fieldsInFiles     = findStore[fileStore]()
	filesLock         = find[fileStore, sync.RWMutex]("mu")
	filesConfig       = find[fileStore, server.FileStoreConfig]("fcfg")
	filesStream       = find[fileStore, server.FileStreamInfo]("cfg")
	filesState        = find[fileStore, server.StreamState]("state")
	filesLost         = find[fileStore, *server.LostStreamData]("ld")
	filesBlocks       = find[fileStore, []*msgBlock]("blks")
	filesByNumber     = find[fileStore, map[uint32]*msgBlock]("bim")
	filesClosed       = find[fileStore, atomic.Bool]("closed")
	filesWriteErr     = find[fileStore, error]("werr")
	filesChanges      = find[fileStore, int]("dirty") // changes since the index was written
	filesIndexLock    = find[fileStore, sync.Mutex]("wfsmu")
	filesExpiring     = find[fileStore, bool]("ageChkRun")
	filesSyncLock     = find[fileStore, sync.Mutex]("syncMu")
	filesSyncAlways   = find[fileStore, atomic.Bool]("syncAlways")
	filesSyncOnFlush  = find[fileStore, atomic.Bool]("syncOnFlush")
	filesSyncTimer    = find[fileStore, *time.Timer]("syncTmr")
	filesFlushInPlace = find[fileStore, bool]("fip")
	filesFirstMoved   = find[fileStore, bool]("firstMoved") // the first sequence changed since the last sync
	filesTTLs         = find[fileStore, *thw.HashWheel]("ttls")
	filesDisk         = find[fileStore, *diskIOSemaphore]("dios")
	newSemaphore      = allocator[diskIOSemaphore]()
	semaphoreTokens   = find[diskIOSemaphore, chan struct{}]("ch")

	memoryTTLs         = find[memStore, *thw.HashWheel]("ttls")
	memorySchedules    = find[memStore, *server.MsgScheduling]("scheduling")
	filesSchedules     = find[fileStore, *server.MsgScheduling]("scheduling")
	schedulesDue       = find[server.MsgScheduling, *thw.HashWheel]("ttls")
	schedulesBySubject = find[server.MsgScheduling, map[string]*server.MsgSchedule]("schedules")
	schedulesBySeq     = find[server.MsgScheduling, map[uint64]string]("seqToSubj")
	schedulesInFlight  = find[server.MsgScheduling, map[string]struct{}]("inflight")
	scheduleTime       = find[server.MsgSchedule, int64]("ts")

	blockLock           = find[msgBlock, sync.RWMutex]("mu")
	blockNumber         = find[msgBlock, uint32]("index")
	blockFirst          = find[msgBlock, uint64]("first.seq")
	blockLast           = find[msgBlock, uint64]("last.seq")
	blockLastTime       = find[msgBlock, int64]("last.ts")
	blockLastWrite      = find[msgBlock, int64]("lwts") // time of the last append
	blockMsgs           = find[msgBlock, uint64]("msgs")
	blockBytes          = find[msgBlock, uint64]("bytes") // live bytes, without removed messages and tombstones
	blockFileSize       = find[msgBlock, uint64]("rbytes")
	blockCompactedBytes = find[msgBlock, uint64]("cbytes") // live bytes after the last compaction
	blockNoCompact      = find[msgBlock, bool]("noCompact")
	blockPath           = find[msgBlock, string]("mfn")
	blockKeyPath        = find[msgBlock, string]("kfn")
	blockFile           = find[msgBlock, *os.File]("mfd")
	blockCache          = find[msgBlock, *cache]("cache")
	blockCacheTimer     = find[msgBlock, *time.Timer]("ctmr")
	blockLoadedAt       = find[msgBlock, int64]("llts")
	blockSearchedAt     = find[msgBlock, int64]("lsts")
	blockSubjects       = find[msgBlock, *stree.SubjectTree[server.SimpleState]]("fss")
	blockFlusher        = find[msgBlock, bool]("flusher")
	blockQuitFlusher    = find[msgBlock, chan struct{}]("qch")
	blockClosed         = find[msgBlock, bool]("closed")
	blockWriteErr       = find[msgBlock, error]("werr")
)

// findQueue looks up the fields of the server's ipQueue[T].
func findQueue[T any]() queueLayout[T] {
	return queueLayout[T]{
		lock: find[ipQueue[T], sync.Mutex]("Mutex"), wake: find[ipQueue[T], chan struct{}]("ch"),
		sizeFunc: find[ipQueue[T], func(T) uint64]("ipQueueOpts.calc"), size: find[ipQueue[T], uint64]("sz"),
		limit: find[ipQueue[T], uint64]("ipQueueOpts.msz"), items: find[ipQueue[T], []T]("elts"),
		popped: find[ipQueue[T], int]("pos"), inProgress: find[ipQueue[T], int64]("inprogress"),
	}
}

// findStore looks up the fields that fileStore and memStore have in common, and returns an accessor for them.
func findStore[S any]() func(*S) storeFields {
	lock, updated := find[S, sync.RWMutex]("mu"), find[S, server.StorageUpdateHandler]("scb")
	remove, publish := find[S, server.StorageRemoveMsgHandler]("rmcb"), find[S, func(*inMsg)]("pmsgcb")
	recovering, timer := find[S, bool]("recovering"), find[S, *time.Timer]("ageChk")
	return func(s *S) storeFields {
		return storeFields{lock: lock.of(s), onUpdate: updated.of(s), onRemove: remove.of(s), onPublish: publish.of(s),
			expirySuspended: recovering.of(s), timer: timer.of(s)}
	}
}
