package seam

// nats-server has no callbacks for moments such as the opening of a stream or a write error, but it logs them. The
// daemon therefore turns calls of the server's logger into events (events.go). This file lists the calls that it
// recognizes.

// logLevel identifies the logger method that the server calls for a line.
type logLevel int

// The levels that have events.
const (
	atDebug logLevel = iota
	atNotice
	atWarn
	atError
)

// A logPattern describes one logging call in nats-server's source, and the event that it stands for.
//
// Users must not be able to forge events, but the server puts client and stream names into its format strings, and
// passes some already formatted text as a format. So a line is an event only if its level, its source, its entire
// format and the types of its arguments all match a pattern.
type logPattern struct {
	kind   Kind
	level  logLevel
	source logSource // the component that logs the line
	format string
	args   []arg // what each argument must be, and which field of the Event receives it (log_match.go)
}

// applyFailed is the format of two events, which differ in the error: see noLeaderText and noSpaceText.
const applyFailed = "Error applying stream entries to '%s > %s': %v"

// logPatterns lists the lines that become events. TestServerLogsEachText checks each against the server's source.
var logPatterns = []logPattern{
	{RoutesListen, atNotice, fromServer, "Listening for route connections on %s", []arg{argUnused}},
	{RoutesUnverified, atWarn, fromServer,
		"TLS certificate chain and hostname of solicited routes will not be verified. DO NOT USE IN PRODUCTION!", nil},
	{RouteChanges, atNotice, fromRoute, "Route connection created", nil},
	{RouteChanges, atNotice, fromRoute, "Route connection created (%s)", []arg{argUnused}},
	{RouteChanges, atNotice, fromRoute, "%s connection closed: %s", []arg{argUnused, argUnused}},
	{RouteChanges, atNotice, fromRoute, "%s connection closed: %s - %s", []arg{argUnused, argUnused, argUnused}},
	{RouteAuthFailed, atError, fromRoute, "Route Error %s", []arg{argRefusal}},
	{RouteDialFailed, atError, fromServer, "Error trying to connect to route (attempt %v): %v",
		[]arg{argFirstAttempt, argClosed}},
	{RouteClosedByPeer, atError, fromRoute, "Error flushing: %v", []arg{argClosed}},

	// The two leading spaces tell the opening of a stream at startup from a client's restore (RestoreBegins).
	{StreamOpening, atNotice, fromServer, "  Starting restore for stream '%s > %s'", []arg{argAccount, argStream}},
	{BatchResumes, atNotice, fromServer, "  Restoring partial batch write for stream '%s > %s' (seq %d to %d)",
		[]arg{argAccount, argStream, argUnused, argUnused}},
	{StreamOpened, atNotice, fromServer, "  Restored %s messages for stream '%s > %s' in %v",
		[]arg{argUnused, argAccount, argStream, argUnused}},
	{StreamStarts, atDebug, fromServer, "Starting stream monitor for '%s > %s' [%s]",
		[]arg{argAccount, argStream, argGroup}},
	{StreamLeads, atNotice, fromServer, "JetStream cluster new stream leader for '%s > %s'", []arg{argAccount, argStream}},
	{StreamFailed, atWarn, fromServer, "Stream create failed for '%s > %s': %v", []arg{argAccount, argStream, argCause}},
	{StreamAwaitsConsumers, atDebug, fromServer, "Waiting for consumers for interest based stream '%s > %s'",
		[]arg{argAccount, argStream}},
	{StreamLeaderless, atError, fromServer, applyFailed, []arg{argAccount, argStream, argNoLeader}},

	{RestoreBegins, atNotice, fromServer, "Starting restore for stream '%s > %s'", []arg{argAccount, argStream}},
	{RestoreEnds, atNotice, fromServer, "Completed restore of %s for stream '%s > %s' in %v",
		[]arg{argUnused, argAccount, argStream, argUnused}},
	{RestoreFailed, atWarn, fromServer, "Stream restore failed for '%s > %s': %v", []arg{argAccount, argStream, argCause}},

	{ConsumerStarts, atDebug, fromServer, "Starting consumer monitor for '%s > %s > %s' [%s]",
		[]arg{argAccount, argStream, argConsumer, argGroup}},
	{ConsumerLeads, atNotice, fromServer, "JetStream cluster new consumer leader for '%s > %s > %s'",
		[]arg{argAccount, argStream, argConsumer}},
	{ConsumerRemoving, atDebug, fromServer, "JetStream removing consumer '%s > %s > %s' from this server",
		[]arg{argAccount, argStream, argConsumer}},
	{ConsumerFailed, atWarn, fromServer, "Consumer create failed for '%s > %s > %s': %v",
		[]arg{argAccount, argStream, argConsumer, argCause}},
	{ConsumerRetried, atWarn, fromServer, "Consumer assignment for '%s > %s > %s' has not been assigned, retrying",
		[]arg{argAccount, argStream, argConsumer}},
	{ConsumerOrphaned, atDebug, fromServer, "Consumer create failed, could not locate stream '%s > %s'",
		[]arg{argAccount, argStream}},

	{OrphanSearch, atDebug, fromServer, "JetStream cluster checking for orphans", nil},

	{BadRecord, atWarn, fromStore, "indexCacheBuf corrupt record state in %s: dlen %d slen %d index %d rl %d lbuf %d",
		[]arg{argPath, argUnused, argUnused, argUnused, argUnused, argUnused}},
	{WriteFailed, atError, fromStore, "Critical write error: %v", []arg{argCause}},
	{WriteFailed, atError, fromRaft, "Critical write error: %v", []arg{argCause}},
	{DiskFull, atError, fromServer, applyFailed, []arg{argAccount, argStream, argNoSpace}},
}

// Error texts of the server that some patterns match on.
const (
	refusalText  = "Authorization Violation"
	noLeaderText = "catchup aborted, no leader"
	noSpaceText  = "no space left"
)
