// Package logtext turns log lines of nats-server into events, where the server has no other hook.
//
// The server puts the names of clients and streams into its formats, and passes some finished texts as formats.
// So a line is an event only if its level, its source, its whole format and the types of its arguments are those
// of a row in texts. Nothing else in the daemon may look at a line.
package logtext

// Level is the method of the server's logger that gets a line.
type Level int

// The levels that have events.
const (
	Debug Level = iota
	Notice
	Warn
	Error
)

// Kind says what has happened. The server waits in the call of its logger.
type Kind int

// The kinds of events.
const (
	None Kind = iota

	RoutesListen     // the meta group runs, and has heard from no other node
	RoutesUnverified // the routes' TLS settings skip the standard verification
	RouteChanges     // a route is about to open or close
	RouteRefused     // another node has refused the password for routes

	StreamOpens      // the starting server has read a stream's metadata, and opens its store next
	StreamOpened     // it has read the store, and starts the Raft group next
	StreamStarts     // its Raft group runs, and this goroutine applies the log next
	StreamLeads      // this node has won a stream's election
	StreamFailed     // a replica did not start; the server deletes its Raft log next
	StreamAwaits     // an interest stream waits for its consumers, and applies its log next
	StreamLeaderless // a replica lacks messages, and no other leads; repeats every five seconds

	RestoreBegins
	RestoreEnds // the client hears it next
	RestoreFailed

	ConsumerStarts
	ConsumerLeads    // it chooses its start next
	ConsumerLeaves   // the server removes its replica next
	ConsumerFailed   // a replica did not start; the server deletes its Raft log next
	ConsumerRetried  // the server asks again for the assignment of a restored consumer
	ConsumerOrphaned // the server has skipped an assignment, because the stream does not exist

	BadRecord   // the server rebuilds a block next
	WriteFailed // a store or a Raft group takes no more writes; the server runs on without it
	DiskFull    // a stream could not store an entry; the server gives JetStream up next
)

// A text is one call of the logger in the source of nats-server.
type text struct {
	kind   Kind
	level  Level
	source source
	format string
	args   []arg
}

const applyFailed = "Error applying stream entries to '%s > %s': %v"

var texts = []text{
	{RoutesListen, Notice, ofServer, "Listening for route connections on %s", []arg{unused}},
	{RoutesUnverified, Warn, ofServer,
		"TLS certificate chain and hostname of solicited routes will not be verified. DO NOT USE IN PRODUCTION!", nil},
	{RouteChanges, Notice, ofRoute, "Route connection created", nil},
	{RouteChanges, Notice, ofRoute, "Route connection created (%s)", []arg{unused}},
	{RouteChanges, Notice, ofRoute, "%s connection closed: %s", []arg{unused, unused}},
	{RouteChanges, Notice, ofRoute, "%s connection closed: %s - %s", []arg{unused, unused, unused}},
	{RouteRefused, Error, ofRoute, "Route Error %s", []arg{refusal}},

	{StreamOpens, Notice, ofServer, "  Starting restore for stream '%s > %s'", []arg{account, stream}},
	{StreamOpened, Notice, ofServer, "  Restored %s messages for stream '%s > %s' in %v",
		[]arg{unused, account, stream, unused}},
	{StreamStarts, Debug, ofServer, "Starting stream monitor for '%s > %s' [%s]", []arg{account, stream, group}},
	{StreamLeads, Notice, ofServer, "JetStream cluster new stream leader for '%s > %s'", []arg{account, stream}},
	{StreamFailed, Warn, ofServer, "Stream create failed for '%s > %s': %v", []arg{account, stream, cause}},
	{StreamAwaits, Debug, ofServer, "Waiting for consumers for interest based stream '%s > %s'", []arg{account, stream}},
	{StreamLeaderless, Error, ofServer, applyFailed, []arg{account, stream, noLeader}},

	{RestoreBegins, Notice, ofServer, "Starting restore for stream '%s > %s'", []arg{account, stream}},
	{RestoreEnds, Notice, ofServer, "Completed restore of %s for stream '%s > %s' in %v",
		[]arg{unused, account, stream, unused}},
	{RestoreFailed, Warn, ofServer, "Stream restore failed for '%s > %s': %v", []arg{account, stream, cause}},

	{ConsumerStarts, Debug, ofServer, "Starting consumer monitor for '%s > %s > %s' [%s]",
		[]arg{account, stream, consumer, group}},
	{ConsumerLeads, Notice, ofServer, "JetStream cluster new consumer leader for '%s > %s > %s'",
		[]arg{account, stream, consumer}},
	{ConsumerLeaves, Debug, ofServer, "JetStream removing consumer '%s > %s > %s' from this server",
		[]arg{account, stream, consumer}},
	{ConsumerFailed, Warn, ofServer, "Consumer create failed for '%s > %s > %s': %v",
		[]arg{account, stream, consumer, cause}},
	{ConsumerRetried, Warn, ofServer, "Consumer assignment for '%s > %s > %s' has not been assigned, retrying",
		[]arg{account, stream, consumer}},
	{ConsumerOrphaned, Debug, ofServer, "Consumer create failed, could not locate stream '%s > %s'",
		[]arg{account, stream}},

	{BadRecord, Warn, ofStore, "indexCacheBuf corrupt record state in %s: dlen %d slen %d index %d rl %d lbuf %d",
		[]arg{path, unused, unused, unused, unused, unused}},
	{WriteFailed, Error, ofStore, "Critical write error: %v", []arg{cause}},
	{WriteFailed, Error, ofRaft, "Critical write error: %v", []arg{cause}},
	{DiskFull, Error, ofServer, applyFailed, []arg{account, stream, noSpace}},
}

// Texts of the server's errors.
const (
	refusalText  = "Authorization Violation"
	noLeaderText = "catchup aborted, no leader"
	noSpaceText  = "no space left"
)
