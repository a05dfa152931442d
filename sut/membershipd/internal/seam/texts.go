package seam

// logLevel is the method of the server's logger that gets a line.
type logLevel int

// The levels that have events.
const (
	atDebug logLevel = iota
	atNotice
	atWarn
	atError
)

// A text is one call of the logger in the source of nats-server.
//
// The server puts the names of clients and streams into its formats, and passes some finished texts as formats. So a
// line is an event only if its level, its source, its whole format and the types of its arguments are those of a text.
type text struct {
	kind   Kind
	level  logLevel
	source source
	format string
	args   []arg
}

const applyFailed = "Error applying stream entries to '%s > %s': %v"

var texts = []text{
	{RoutesListen, atNotice, ofServer, "Listening for route connections on %s", []arg{argUnused}},
	{RoutesUnverified, atWarn, ofServer,
		"TLS certificate chain and hostname of solicited routes will not be verified. DO NOT USE IN PRODUCTION!", nil},
	{RouteChanges, atNotice, ofRoute, "Route connection created", nil},
	{RouteChanges, atNotice, ofRoute, "Route connection created (%s)", []arg{argUnused}},
	{RouteChanges, atNotice, ofRoute, "%s connection closed: %s", []arg{argUnused, argUnused}},
	{RouteChanges, atNotice, ofRoute, "%s connection closed: %s - %s", []arg{argUnused, argUnused, argUnused}},
	{RouteRefused, atError, ofRoute, "Route Error %s", []arg{argRefusal}},
	{RouteUnanswered, atError, ofServer, "Error trying to connect to route (attempt %v): %v", []arg{argFirst, argClosed}},
	{RouteHungUp, atError, ofRoute, "Error flushing: %v", []arg{argClosed}},

	{StreamOpens, atNotice, ofServer, "  Starting restore for stream '%s > %s'", []arg{argAccount, argStream}},
	{StreamOpened, atNotice, ofServer, "  Restored %s messages for stream '%s > %s' in %v",
		[]arg{argUnused, argAccount, argStream, argUnused}},
	{StreamStarts, atDebug, ofServer, "Starting stream monitor for '%s > %s' [%s]",
		[]arg{argAccount, argStream, argGroup}},
	{StreamLeads, atNotice, ofServer, "JetStream cluster new stream leader for '%s > %s'", []arg{argAccount, argStream}},
	{StreamFailed, atWarn, ofServer, "Stream create failed for '%s > %s': %v", []arg{argAccount, argStream, argCause}},
	{StreamAwaits, atDebug, ofServer, "Waiting for consumers for interest based stream '%s > %s'",
		[]arg{argAccount, argStream}},
	{StreamLeaderless, atError, ofServer, applyFailed, []arg{argAccount, argStream, argNoLeader}},

	{RestoreBegins, atNotice, ofServer, "Starting restore for stream '%s > %s'", []arg{argAccount, argStream}},
	{RestoreEnds, atNotice, ofServer, "Completed restore of %s for stream '%s > %s' in %v",
		[]arg{argUnused, argAccount, argStream, argUnused}},
	{RestoreFailed, atWarn, ofServer, "Stream restore failed for '%s > %s': %v", []arg{argAccount, argStream, argCause}},

	{ConsumerStarts, atDebug, ofServer, "Starting consumer monitor for '%s > %s > %s' [%s]",
		[]arg{argAccount, argStream, argConsumer, argGroup}},
	{ConsumerLeads, atNotice, ofServer, "JetStream cluster new consumer leader for '%s > %s > %s'",
		[]arg{argAccount, argStream, argConsumer}},
	{ConsumerLeaves, atDebug, ofServer, "JetStream removing consumer '%s > %s > %s' from this server",
		[]arg{argAccount, argStream, argConsumer}},
	{ConsumerFailed, atWarn, ofServer, "Consumer create failed for '%s > %s > %s': %v",
		[]arg{argAccount, argStream, argConsumer, argCause}},
	{ConsumerRetried, atWarn, ofServer, "Consumer assignment for '%s > %s > %s' has not been assigned, retrying",
		[]arg{argAccount, argStream, argConsumer}},
	{ConsumerOrphaned, atDebug, ofServer, "Consumer create failed, could not locate stream '%s > %s'",
		[]arg{argAccount, argStream}},

	{BadRecord, atWarn, ofStore, "indexCacheBuf corrupt record state in %s: dlen %d slen %d index %d rl %d lbuf %d",
		[]arg{argPath, argUnused, argUnused, argUnused, argUnused, argUnused}},
	{WriteFailed, atError, ofStore, "Critical write error: %v", []arg{argCause}},
	{WriteFailed, atError, ofRaft, "Critical write error: %v", []arg{argCause}},
	{DiskFull, atError, ofServer, applyFailed, []arg{argAccount, argStream, argNoSpace}},
}

// Texts of the server's errors.
const (
	refusalText  = "Authorization Violation"
	noLeaderText = "catchup aborted, no leader"
	noSpaceText  = "no space left"
)
