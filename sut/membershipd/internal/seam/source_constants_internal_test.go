package seam

import (
	"cmp"
	"go/types"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func TestServerHasRestatedConstants(t *testing.T) {
	t.Parallel()
	scope := readServer(t).pkg.Scope()
	want := map[string]string{"defaultMetaGroupName": strconv.Quote(metaGroup),
		"dgetGroup": strconv.Quote(directGetQueue), "inboxRespSubj": strconv.Quote(systemInbox)}
	for name, n := range map[string]int64{
		"assignStreamOp": opAssignStream, "assignConsumerOp": opAssignConsumer, "removeConsumerOp": opRemoveConsumer,
		"updateStreamOp": opUpdateStream,
		"streamMsgOp":    opMessage, "purgeStreamOp": opPurge, "deleteMsgOp": opDelete, "updateAcksOp": opAck,
		"compressedStreamMsgOp": opCompressedMessage, "deleteRangeOp": opSkip, "batchMsgOp": opBatch,
		"batchCommitMsgOp": opBatchCommit, "compactMinimum": compactMinimum, "emptyRecordLen": TombstoneSize,

		"expectedNumReplyTokensV1": shortAckTokens,
		"expectedNumReplyTokensV2": shortAckTokens + deliveryInLongAck - deliveryInShortAck,

		"hbIntervalDefault": int64(HeartbeatInterval), "minElectionTimeoutDefault": int64(minElectionTimeout),
		"lostQuorumIntervalDefault": int64(quorumLostAfter), "lostQuorumSignalIntervalDefault": int64(quorumLostInterval),
	} {
		want[name] = strconv.FormatInt(n, 10)
	}
	for name, value := range want {
		if c, ok := scope.Lookup(name).(*types.Const); !ok {
			t.Errorf("the server has no constant %s", name)
		} else if c.Val().ExactString() != value {
			t.Errorf("the server's %s is %s, not %s", name, c.Val(), value)
		}
	}
	for _, s := range []string{sendQueueName, strings.TrimSuffix(internalReplyPrefix, "."), sourceConsumerPrefix + "%s"} {
		if !readServer(t).literals[s] {
			t.Errorf("the server has no string %q", s)
		}
	}
}

func serverStruct(t *testing.T, name string) *types.Struct {
	t.Helper()
	if o := readServer(t).pkg.Scope().Lookup(name); o != nil {
		if s, ok := o.Type().Underlying().(*types.Struct); ok {
			return s
		}
	}
	t.Fatalf("the server has no struct %s", name)
	return nil
}

// A program has no description of these types, so layout.go cannot compare them.
func TestServerHasMirroredStructs(t *testing.T) {
	t.Parallel()
	for ours, names := range map[reflect.Type][]string{
		reflect.TypeFor[snapshot](): {"lastTerm", "lastIndex", "peerstate", "data"},
		reflect.TypeFor[msgId]():    {"seq", "ts"},
	} {
		var got, want []string
		for f := range serverStruct(t, ours.Name()).Fields() {
			got = append(got, f.Name()+" "+strings.ReplaceAll(f.Type().String(), "byte", "uint8"))
		}
		for i := range ours.NumField() {
			want = append(want, names[i]+" "+ours.Field(i).Type.String())
		}
		if !slices.Equal(got, want) {
			t.Errorf("the server's %s has the fields %q, not %q", ours.Name(), got, want)
		}
	}
}

// These are entries of Raft logs.
func TestServerHasMirroredJSON(t *testing.T) {
	t.Parallel()
	key := func(field string, tag reflect.StructTag) string {
		name, _, _ := strings.Cut(tag.Get("json"), ",")
		return strings.ToLower(cmp.Or(name, field))
	}
	for _, c := range []struct {
		theirs string
		ours   reflect.Type
	}{
		{"streamPurge", reflect.TypeFor[Purge]()},
		{"streamMsgDelete", reflect.TypeFor[server.JSApiMsgDeleteRequest]()},
		{"consumerAssignment", reflect.TypeFor[ConsumerEntry]()},
		{"consumerAssignment", reflect.TypeFor[struct{ State server.ConsumerState }]()}, // see ReserveStart
		{"consumerAssignment", reflect.TypeFor[EntryOrigin]()},
		{"ClientInfo", reflect.TypeOf(ConsumerEntry{}.Client)},
		{"raftGroup", reflect.TypeOf(ConsumerEntry{}.Group)},
	} {
		theirs, has := serverStruct(t, c.theirs), map[string]bool{}
		for i := range theirs.NumFields() {
			has[key(theirs.Field(i).Name(), reflect.StructTag(theirs.Tag(i)))] = true
		}
		for f := range c.ours.Fields() {
			if f.IsExported() && !has[key(f.Name, f.Tag)] {
				t.Errorf("the server's %s has no key %q", c.theirs, key(f.Name, f.Tag))
			}
		}
	}
}
