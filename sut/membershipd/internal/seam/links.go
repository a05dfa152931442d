package seam

import (
	"iter"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/nats-io/nats-server/v2/server"
)

// This file gives the package access to unexported functions and variables of the embedded nats-server. The daemon's
// workarounds for server bugs need them, and go:linkname avoids a fork of the server. Parameter types such as stream,
// consumer and raft stand for the server's unexported types of the same names.
//
// The declarations are sorted by the server's receiver type and name, and a method takes its receiver as the first
// parameter. Each target behaves as in the server, so see its source for what it does and which locks it needs.
//
// The linker fails if a function is missing, but it does not compare types, and a call with the wrong signature
// corrupts memory. TestServerMatchesLinknames compares them. After adding or removing a target, run TestServerDigests
// with -args -record on each tested release.

//go:linkname ackReplyInfo github.com/nats-io/nats-server/v2/server.ackReplyInfo
func ackReplyInfo(subject string) (streamSeq, consumerSeq, deliveryCount uint64, timestamp int64, pending uint64)

//go:linkname decodeConsumerState github.com/nats-io/nats-server/v2/server.decodeConsumerState
func decodeConsumerState(encoded []byte) (*server.ConsumerState, error)

//go:linkname decodeStreamMsg github.com/nats-io/nats-server/v2/server.decodeStreamMsg
func decodeStreamMsg(b []byte) (subject, reply string, hdr, msg []byte, lseq uint64, ts int64, sourced bool, err error)

//go:linkname encodeAddConsumerAssignment github.com/nats-io/nats-server/v2/server.encodeAddConsumerAssignment
func encodeAddConsumerAssignment(ca *consumerAssignment) []byte

//go:linkname encodeDeleteRange github.com/nats-io/nats-server/v2/server.encodeDeleteRange
func encodeDeleteRange(skip *server.DeleteRange) []byte

//go:linkname encodeDeleteStreamAssignment github.com/nats-io/nats-server/v2/server.encodeDeleteStreamAssignment
func encodeDeleteStreamAssignment(sa *streamAssignment) []byte

//go:linkname encodeStreamMsg github.com/nats-io/nats-server/v2/server.encodeStreamMsg
func encodeStreamMsg(subject, reply string, header, body []byte, seq uint64, ts int64, sourced bool) []byte

//go:linkname encodeUpdateStreamAssignment github.com/nats-io/nats-server/v2/server.encodeUpdateStreamAssignment
func encodeUpdateStreamAssignment(sa *streamAssignment) []byte

//go:linkname errDeletedMsg github.com/nats-io/nats-server/v2/server.errDeletedMsg
var errDeletedMsg error

//go:linkname requiresNewerAPI github.com/nats-io/nats-server/v2/server.errorOnRequiredApiLevel
func requiresNewerAPI(header []byte) bool

//go:linkname getMessageTTL github.com/nats-io/nats-server/v2/server.getMessageTTL
func getMessageTTL(header []byte) (int64, error)

//go:linkname jsRequestHandler github.com/nats-io/nats-server/v2/server.jsRequestHandler
func jsRequestHandler(handle msgHandler) msgHandler

//go:linkname sliceHeader github.com/nats-io/nats-server/v2/server.sliceHeader
func sliceHeader(name string, header []byte) []byte

//go:linkname srcConsumerWaitTime github.com/nats-io/nats-server/v2/server.srcConsumerWaitTime
var srcConsumerWaitTime time.Duration

// ValidateOptions returns the error, if any, for which a server would refuse to start with these options.
//
//go:linkname ValidateOptions github.com/nats-io/nats-server/v2/server.validateOptions
func ValidateOptions(o *server.Options) error

//go:linkname checkNewConsumerConfig github.com/nats-io/nats-server/v2/server.(*Account).checkNewConsumerConfig
func checkNewConsumerConfig(account *server.Account, from, to *server.ConsumerConfig) error

//go:linkname lookupStream github.com/nats-io/nats-server/v2/server.(*Account).lookupStream
func lookupStream(account *server.Account, name string) (*stream, error)

//go:linkname streamsOf github.com/nats-io/nats-server/v2/server.(*Account).streams
func streamsOf(account *server.Account) []*stream

//go:linkname closeConnection github.com/nats-io/nats-server/v2/server.(*client).closeConnection
func closeConnection(client *client, reason server.ClosedState)

//go:linkname splitMessage github.com/nats-io/nats-server/v2/server.(*client).msgParts
func splitMessage(client *client, raw []byte) (header, body []byte)

//go:linkname processSubsOnConfigReload github.com/nats-io/nats-server/v2/server.(*client).processSubsOnConfigReload
func processSubsOnConfigReload(client *client, accounts map[string]struct{})

//go:linkname sendErr github.com/nats-io/nats-server/v2/server.(*client).sendErr
func sendErr(client *client, text string)

//go:linkname checkPending github.com/nats-io/nats-server/v2/server.(*consumer).checkPending
func checkPending(consumer *consumer)

//go:linkname checkStateForInterest github.com/nats-io/nats-server/v2/server.(*consumer).checkStateForInterestStream
func checkStateForInterest(consumer *consumer, state *server.StreamState) error

//go:linkname deleteWithoutAdvisory github.com/nats-io/nats-server/v2/server.(*consumer).deleteWithoutAdvisory
func deleteWithoutAdvisory(consumer *consumer) error

//go:linkname consumerIsMigrating github.com/nats-io/nats-server/v2/server.(*consumer).isMigrating
func consumerIsMigrating(consumer *consumer) bool

//go:linkname moveAckFloor github.com/nats-io/nats-server/v2/server.(*consumer).moveAckFloor
func moveAckFloor(consumer *consumer, consumerSeq, streamSeq uint64)

//go:linkname onRedeliverQueue github.com/nats-io/nats-server/v2/server.(*consumer).onRedeliverQueue
func onRedeliverQueue(consumer *consumer, seq uint64) bool

//go:linkname proposeToConsumer github.com/nats-io/nats-server/v2/server.(*consumer).propose
func proposeToConsumer(consumer *consumer, entry []byte)

//go:linkname removeFromRedeliverQueue github.com/nats-io/nats-server/v2/server.(*consumer).removeFromRedeliverQueue
func removeFromRedeliverQueue(consumer *consumer, seq uint64) bool

//go:linkname selectStartingSeqNo github.com/nats-io/nats-server/v2/server.(*consumer).selectStartingSeqNo
func selectStartingSeqNo(consumer *consumer) error

//go:linkname sendConsumerAdvisory github.com/nats-io/nats-server/v2/server.(*consumer).sendAdvisory
func sendConsumerAdvisory(consumer *consumer, subject string, advisory any)

//go:linkname signalNewMessages github.com/nats-io/nats-server/v2/server.(*consumer).signalNewMessages
func signalNewMessages(consumer *consumer)

//go:linkname stopConsumer github.com/nats-io/nats-server/v2/server.(*consumer).stop
func stopConsumer(consumer *consumer) error

//go:linkname streamNumPending github.com/nats-io/nats-server/v2/server.(*consumer).streamNumPending
func streamNumPending(consumer *consumer) (uint64, error)

//go:linkname updateDelivered github.com/nats-io/nats-server/v2/server.(*consumer).updateDelivered
func updateDelivered(consumer *consumer, consumerSeq, streamSeq, deliveryCount uint64, timestamp int64)

//go:linkname copyConsumerAssignment github.com/nats-io/nats-server/v2/server.(*consumerAssignment).copyGroup
func copyConsumerAssignment(ca *consumerAssignment) *consumerAssignment

//go:linkname flushLastBlock github.com/nats-io/nats-server/v2/server.(*fileStore).checkAndFlushLastBlock
func flushLastBlock(store *fileStore) error

//go:linkname enforceBytesLimit github.com/nats-io/nats-server/v2/server.(*fileStore).enforceBytesLimit
func enforceBytesLimit(store *fileStore) error

//go:linkname enforceMsgLimit github.com/nats-io/nats-server/v2/server.(*fileStore).enforceMsgLimit
func enforceMsgLimit(store *fileStore) error

//go:linkname expireFileMsgs github.com/nats-io/nats-server/v2/server.(*fileStore).expireMsgs
func expireFileMsgs(store *fileStore)

//go:linkname removeBlock github.com/nats-io/nats-server/v2/server.(*fileStore).forceRemoveMsgBlock
func removeBlock(store *fileStore, block *msgBlock) error

//go:linkname initBlock github.com/nats-io/nats-server/v2/server.(*fileStore).initMsgBlock
func initBlock(store *fileStore, number uint32) *msgBlock

//go:linkname resetFileAgeCheck github.com/nats-io/nats-server/v2/server.(*fileStore).resetAgeChk
func resetFileAgeCheck(store *fileStore, delta int64)

//go:linkname syncBlocks github.com/nats-io/nats-server/v2/server.(*fileStore).syncBlocks
func syncBlocks(store *fileStore)

//go:linkname writeTombstoneNoFlush github.com/nats-io/nats-server/v2/server.(*fileStore).writeTombstoneNoFlush
func writeTombstoneNoFlush(store *fileStore, seq uint64, ts int64) error

//go:linkname proposedConsumer github.com/nats-io/nats-server/v2/server.(*jetStream).consumerAssignmentOrInflight
func proposedConsumer(js *jetStream, account, stream, consumer string) *consumerAssignment

//go:linkname proposedConsumers github.com/nats-io/nats-server/v2/server.(*jetStream).consumerAssignmentsOrInflightSeq
func proposedConsumers(js *jetStream, account, stream string) iter.Seq[*consumerAssignment]

//go:linkname applyConsumerAssignment github.com/nats-io/nats-server/v2/server.(*jetStream).processConsumerAssignment
func applyConsumerAssignment(js *jetStream, ca *consumerAssignment)

//go:linkname reserveResources github.com/nats-io/nats-server/v2/server.(*jetStream).reserveStreamResources
func reserveResources(js *jetStream, config *server.StreamConfig)

//go:linkname proposedStream github.com/nats-io/nats-server/v2/server.(*jetStream).streamAssignmentOrInflight
func proposedStream(js *jetStream, account, stream string) *streamAssignment

//go:linkname proposedStreams github.com/nats-io/nats-server/v2/server.(*jetStream).streamAssignmentsOrInflightSeq
func proposedStreams(js *jetStream, account string) iter.Seq[*streamAssignment]

//go:linkname trackConsumerProposal github.com/nats-io/nats-server/v2/server.(*jetStreamCluster).trackInflightConsumerProposal
func trackConsumerProposal(cluster *jetStreamCluster, account, stream string, ca *consumerAssignment, deleted bool)

//go:linkname trackStreamProposal github.com/nats-io/nats-server/v2/server.(*jetStreamCluster).trackInflightStreamProposal
func trackStreamProposal(cluster *jetStreamCluster, account string, sa *streamAssignment, deleted bool)

//go:linkname sendOutMsg github.com/nats-io/nats-server/v2/server.(*jsOutQ).sendMsg
func sendOutMsg(queue *jsOutQ, subject string, body []byte)

//go:linkname resetMemoryAgeCheck github.com/nats-io/nats-server/v2/server.(*memStore).resetAgeChk
func resetMemoryAgeCheck(store *memStore, delta int64)

//go:linkname cacheLoaded github.com/nats-io/nats-server/v2/server.(*msgBlock).cacheAlreadyLoaded
func cacheLoaded(block *msgBlock) bool

//go:linkname closeFDsLocked github.com/nats-io/nats-server/v2/server.(*msgBlock).closeFDsLocked
func closeFDsLocked(block *msgBlock) error

//go:linkname compactBlock github.com/nats-io/nats-server/v2/server.(*msgBlock).compactWithFloor
func compactBlock(block *msgBlock, keepTombstonesFrom uint64, onlyOf *interiorDeletes) error

//go:linkname enableForWriting github.com/nats-io/nats-server/v2/server.(*msgBlock).enableForWriting
func enableForWriting(block *msgBlock, flushInPlace bool) error

//go:linkname indexSubjects github.com/nats-io/nats-server/v2/server.(*msgBlock).ensurePerSubjectInfoLoaded
func indexSubjects(block *msgBlock) error

//go:linkname ensureRawBytesLoaded github.com/nats-io/nats-server/v2/server.(*msgBlock).ensureRawBytesLoaded
func ensureRawBytesLoaded(block *msgBlock) error

//go:linkname pendingWriteSize github.com/nats-io/nats-server/v2/server.(*msgBlock).pendingWriteSizeLocked
func pendingWriteSize(block *msgBlock) int

//go:linkname recalculateSubject github.com/nats-io/nats-server/v2/server.(*msgBlock).recalculateForSubj
func recalculateSubject(block *msgBlock, subject string, state *server.SimpleState) error

//go:linkname startCacheExpireTimer github.com/nats-io/nats-server/v2/server.(*msgBlock).startCacheExpireTimer
func startCacheExpireTimer(block *msgBlock)

//go:linkname tombstones github.com/nats-io/nats-server/v2/server.(*msgBlock).tombsLocked
func tombstones(block *msgBlock) []msgId

//go:linkname processConfigFileLine github.com/nats-io/nats-server/v2/server.(*Options).processConfigFileLine
func processConfigFileLine(o *server.Options, key string, value any, errs, warnings *[]error)

//go:linkname addPeer github.com/nats-io/nats-server/v2/server.(*raft).addPeer
func addPeer(raft *raft, id string)

//go:linkname applyCommit github.com/nats-io/nats-server/v2/server.(*raft).applyCommit
func applyCommit(raft *raft, index uint64) error

//go:linkname cancelCatchup github.com/nats-io/nats-server/v2/server.(*raft).cancelCatchup
func cancelCatchup(raft *raft)

//go:linkname currentPeerState github.com/nats-io/nats-server/v2/server.(*raft).currentPeerStateLocked
func currentPeerState(raft *raft) *peerState

//go:linkname writeRaftSnapshot github.com/nats-io/nats-server/v2/server.(*raft).installSnapshot
func writeRaftSnapshot(raft *raft, snapshot *snapshot) error

//go:linkname loadEntry github.com/nats-io/nats-server/v2/server.(*raft).loadEntry
func loadEntry(node *raft, index uint64) (*appendEntry, error)

//go:linkname readRaftSnapshot github.com/nats-io/nats-server/v2/server.(*raft).loadLastSnapshot
func readRaftSnapshot(raft *raft) (*snapshot, error)

//go:linkname resetElect github.com/nats-io/nats-server/v2/server.(*raft).resetElect
func resetElect(raft *raft, after time.Duration)

//go:linkname resetElectionTimeout github.com/nats-io/nats-server/v2/server.(*raft).resetElectionTimeout
func resetElectionTimeout(raft *raft)

// sendHeartbeat does nothing unless the node is the leader. nats-server also calls it outside the node's goroutine.
//
//go:linkname sendHeartbeat github.com/nats-io/nats-server/v2/server.(*raft).sendHeartbeat
func sendHeartbeat(raft *raft)

//go:linkname stepdownLocked github.com/nats-io/nats-server/v2/server.(*raft).stepdownLocked
func stepdownLocked(raft *raft, leader string)

//go:linkname truncateWAL github.com/nats-io/nats-server/v2/server.(*raft).truncateWAL
func truncateWAL(raft *raft, term, index uint64)

//go:linkname updateLeadChange github.com/nats-io/nats-server/v2/server.(*raft).updateLeadChange
func updateLeadChange(raft *raft, leads bool)

//go:linkname updateLeader github.com/nats-io/nats-server/v2/server.(*raft).updateLeader
func updateLeader(raft *raft, leader string)

//go:linkname writePeerState github.com/nats-io/nats-server/v2/server.(*raft).writePeerState
func writePeerState(raft *raft, state *peerState)

//go:linkname forEachRoute github.com/nats-io/nats-server/v2/server.(*Server).forEachRoute
func forEachRoute(srv *server.Server, visit func(route *client))

//go:linkname getConnectURLs github.com/nats-io/nats-server/v2/server.(*Server).getConnectURLs
func getConnectURLs(srv *server.Server, advertise, host string, port int) ([]string, error)

//go:linkname getRequestInfo github.com/nats-io/nats-server/v2/server.(*Server).getRequestInfo
func getRequestInfo(srv *server.Server, client *client, raw []byte) (
	sender *server.ClientInfo, account *server.Account, header, body []byte, err error)

//go:linkname sendAPIErrResponse github.com/nats-io/nats-server/v2/server.(*Server).sendAPIErrResponse
func sendAPIErrResponse(srv *server.Server, sender *server.ClientInfo, account *server.Account,
	subject, reply, request, response string)

//go:linkname deleteAssignment github.com/nats-io/nats-server/v2/server.(*Server).sendConsumerAssignmentDelete
func deleteAssignment(srv *server.Server, account, stream, consumer string, created time.Time)

//go:linkname sendInternalAccountMsg github.com/nats-io/nats-server/v2/server.(*Server).sendInternalAccountMsg
func sendInternalAccountMsg(srv *server.Server, account *server.Account, subject string, msg any) error

//go:linkname serverNameForNode github.com/nats-io/nats-server/v2/server.(*Server).serverNameForNode
func serverNameForNode(srv *server.Server, id string) string

//go:linkname shutdownRaftNodes github.com/nats-io/nats-server/v2/server.(*Server).shutdownRaftNodes
func shutdownRaftNodes(srv *server.Server)

//go:linkname stepdownRaftNodes github.com/nats-io/nats-server/v2/server.(*Server).stepdownRaftNodes
func stepdownRaftNodes(srv *server.Server)

//go:linkname sysSubscribe github.com/nats-io/nats-server/v2/server.(*Server).sysSubscribe
func sysSubscribe(srv *server.Server, subject string, handle msgHandler) (*subscription, error)

//go:linkname ackInStream github.com/nats-io/nats-server/v2/server.(*stream).ackMsg
func ackInStream(stream *stream, consumer *consumer, seq uint64) bool

//go:linkname tuneBlockSize github.com/nats-io/nats-server/v2/server.(*stream).autoTuneFileStorageBlockSize
func tuneBlockSize(stream *stream, config *server.FileStoreConfig)

//go:linkname sourceHash github.com/nats-io/nats-server/v2/server.(*stream).createSourcingConsumerHash
func sourceHash(stream *stream, source *server.StreamSource, all []*server.StreamSource) string

//go:linkname streamIsClustered github.com/nats-io/nats-server/v2/server.(*stream).IsClustered
func streamIsClustered(stream *stream) bool

//go:linkname streamIsLeader github.com/nats-io/nats-server/v2/server.(*stream).IsLeader
func streamIsLeader(stream *stream) bool

//go:linkname streamIsMigrating github.com/nats-io/nats-server/v2/server.(*stream).isMigrating
func streamIsMigrating(stream *stream) bool

//go:linkname noInterest github.com/nats-io/nats-server/v2/server.(*stream).noInterest
func noInterest(stream *stream, seq uint64, except *consumer) bool

//go:linkname prepareForWALReplay github.com/nats-io/nats-server/v2/server.(*stream).prepareForWALReplay
func prepareForWALReplay(stream *stream, state *server.StreamReplicatedState) error

//go:linkname processCatchupMsg github.com/nats-io/nats-server/v2/server.(*stream).processCatchupMsg
func processCatchupMsg(stream *stream, command []byte) (uint64, error)

//go:linkname proposeMsg github.com/nats-io/nats-server/v2/server.(*stream).processClusteredInboundMsg
func proposeMsg(stream *stream, subject, reply string, header, body []byte, trace *msgTrace,
	sourced bool) error

//go:linkname processDirectGetLast github.com/nats-io/nats-server/v2/server.(*stream).processDirectGetLastBySubjectRequest
func processDirectGetLast(stream *stream, sub *subscription, sender *client, account *server.Account,
	subject, reply string, raw []byte)

//go:linkname processDirectGet github.com/nats-io/nats-server/v2/server.(*stream).processDirectGetRequest
func processDirectGet(stream *stream, sub *subscription, sender *client, account *server.Account,
	subject, reply string, raw []byte)

//go:linkname processMsg github.com/nats-io/nats-server/v2/server.(*stream).processJetStreamMsg
func processMsg(stream *stream, subject, reply string, header, body []byte, lastSeq uint64, timestamp int64,
	trace *msgTrace, sourced, needIsolation bool) error

//go:linkname purgeMsgIDs github.com/nats-io/nats-server/v2/server.(*stream).purgeMsgIds
func purgeMsgIDs(stream *stream)

//go:linkname queueSubscribe github.com/nats-io/nats-server/v2/server.(*stream).queueSubscribeInternal
func queueSubscribe(stream *stream, subject, queue string, handle msgHandler) (*subscription, error)

//go:linkname resetClusteredState github.com/nats-io/nats-server/v2/server.(*stream).resetClusteredState
func resetClusteredState(stream *stream, node server.RaftNode, why error) bool

//go:linkname setConsumer github.com/nats-io/nats-server/v2/server.(*stream).setConsumer
func setConsumer(stream *stream, consumer *consumer)

//go:linkname stateSnapshotLocked github.com/nats-io/nats-server/v2/server.(*stream).stateSnapshotLocked
func stateSnapshotLocked(stream *stream) []byte

//go:linkname stopStream github.com/nats-io/nats-server/v2/server.(*stream).stop
func stopStream(stream *stream, remove, advisory bool) error

//go:linkname storeMsgID github.com/nats-io/nats-server/v2/server.(*stream).storeMsgIdLocked
func storeMsgID(stream *stream, entry *ddentry)

//go:linkname subscribeToDirect github.com/nats-io/nats-server/v2/server.(*stream).subscribeToDirect
func subscribeToDirect(stream *stream) error

//go:linkname subscribeToMirrorDirect github.com/nats-io/nats-server/v2/server.(*stream).subscribeToMirrorDirect
func subscribeToMirrorDirect(stream *stream) error

//go:linkname swapSigSubs github.com/nats-io/nats-server/v2/server.(*stream).swapSigSubs
func swapSigSubs(stream *stream, consumer *consumer, filters []string)

//go:linkname streamUnsubscribe github.com/nats-io/nats-server/v2/server.(*stream).unsubscribe
func streamUnsubscribe(stream *stream, subscription *subscription)

//go:linkname copyStreamAssignment github.com/nats-io/nats-server/v2/server.(*streamAssignment).copyGroup
func copyStreamAssignment(sa *streamAssignment) *streamAssignment
