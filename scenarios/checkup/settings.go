package checkup

import (
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/release"
)

var settingChecks = []check{
	{
		id: "storage-full", needs: serversAccess, judge: storageFull,
		severity: Warning, problem: "JetStream storage is nearly full: at the limit, publishes fail",
		fix: "raise max_file_store or max_memory_store in the jetstream block, or limit a stream: " +
			"`nats stream edit STREAM --max-bytes 1GB`",
	},
	{
		id: "account-full", needs: accountAccess, judge: accountFull,
		problem: "Accounts are at or near their JetStream limits: at a limit, " +
			"publishes or the creation of streams and consumers fail",
		fix: "raise the limit in the account's jetstream block or JWT, or delete unused data: `nats stream report`",
	},
	{
		id: "one-replica", needs: accountAccess, judge: oneReplica,
		severity: Warning,
	},
	{
		id: "even-replicas", needs: accountAccess, judge: evenReplicas,
	},
	{
		id: "one-zone", needs: serversAccess, judge: oneZone,
		severity: Warning, problem: "Streams lose their quorum if one zone fails",
	},
	{
		id: "async-persist", needs: accountAccess, judge: asyncPersist,
		severity: Warning,
		problem:  "Streams acknowledge messages before writing them: a server crash can lose acknowledged messages",
		fix:      "persist_mode cannot be changed, so copy the messages into a new stream that does not set it",
	},
	{
		id: "temporary-store", needs: serversAccess, judge: temporaryStore,
		severity: Warning,
		problem:  "Streams are stored in a temporary directory: a reboot or a new container can lose them all",
		fix: "on one server at a time: stop the server, move the directory to a persistent disk or volume, " +
			"and set store_dir",
	},
	{
		id: "sync-interval", needs: serversAccess, judge: syncInterval,
		severity: Warning,
		fix: "set sync_interval: always in the jetstream block, and restart the servers one by one; " +
			"writes become slower",
	},
	{
		id: "certificate-ends", needs: serversAccess, judge: expiringCertificates,
		problem: "Certificates expire soon or have expired: new connections fail after the expiry",
		fix:     "replace the certificates, then reload the servers: `nats-server --signal reload`",
	},
	{
		id: "connections-full", needs: serversAccess, judge: connectionsFull,
		severity: Warning, problem: "Servers are close to max_connections: at the limit, they refuse new clients",
		fix: "raise max_connections, and keep the open file limit (LimitNOFILE) above it",
	},
	{
		id: "no-authentication", needs: greetingAccess, judge: noAuthentication,
		probe:    probeAnonymousLogins,
		severity: Warning, problem: "Anyone who can reach these ports can connect without credentials",
		fix: "remove no_auth_user, and add users outside the system account: " +
			"https://docs.nats.io/running-a-nats-service/configuration/securing_nats/auth_intro",
	},
	{
		id: "no-tls", needs: greetingAccess, judge: noTLS,
		severity: Warning, problem: "Passwords and messages cross the network in plain text",
		fix: "add a tls block: https://docs.nats.io/running-a-nats-service/configuration/securing_nats/tls",
	},
	{
		id: "large-payload", needs: serversAccess, judge: largePayload,
		severity: Note, problem: "max_payload is very large: one large message can delay all other messages",
		fix: "set max_payload to 8MB or less",
	},
}

// maxPayload is the limit above which nats-server itself warns.
const maxPayload = 8 << 20

func largePayload(s *snapshot) []Finding {
	var lines []string
	for _, n := range s.Nodes {
		if n.MaxPayload > maxPayload {
			lines = append(lines, "max_payload is "+size(uint64(n.MaxPayload))+" on "+n.Name)
		}
	}
	return findingFrom(lines)
}

// syncInterval finds servers that acknowledge messages before they are on disk.
func syncInterval(s *snapshot) []Finding {
	if !s.hasStream(func(st *stream) bool { return st.Config.Storage == "file" }) {
		return nil
	}
	f := Finding{}
	on := map[time.Duration][]node{}
	for _, n := range s.Nodes {
		if n.JS == nil || n.JS.Config.SyncAlways {
			continue
		}
		d := n.JS.Config.Sync
		if release.Before(n.Version, "v2.10.0") { // has no such setting
			d, f.Fix = time.Minute, "upgrade to 2.10 or later, and set sync_interval: always in the jetstream block"
		}
		on[d] = append(on[d], n)
	}
	if len(on) == 0 {
		return nil
	}
	intervals := slices.Sorted(maps.Keys(on))
	for _, d := range intervals {
		f.Evidence = append(f.Evidence, "sync_interval is "+short(d)+" on "+names(on[d]))
	}
	f.Problem = "A power failure can lose messages that were acknowledged in the last " +
		short(intervals[len(intervals)-1])
	return []Finding{f}
}

func temporaryStore(s *snapshot) []Finding {
	var lines []string
	for _, n := range s.Nodes {
		if n.JS != nil && temporary.MatchString(n.JS.Config.StoreDir) {
			lines = append(lines, n.Name+" has its store in "+n.JS.Config.StoreDir)
		}
	}
	return findingFrom(lines)
}

// temporary matches the folders that Linux, macOS and Windows empty. A server without store_dir uses
// one, and tells only the path.
var temporary = regexp.MustCompile(`(?i)[/\\](tmp|tmpdir|temp|systemtemp)[/\\.]|` +
	`^(/dev/shm|(/var)?/run/(nats[^/]*|shm|user)|(/private)?/var/folders)/`)

// asyncPersist finds streams for which sync_interval: always has no effect.
func asyncPersist(s *snapshot) []Finding {
	var f Finding
	for i := range s.Streams {
		if st := &s.Streams[i]; st.Config.PersistMode == "async" {
			f.addEvidence(s.label(st)+" has persist_mode: async", st.asset())
		}
	}
	return withEvidence(f)
}

// addEvidence adds a line of evidence, and what it is about.
func (f *Finding) addEvidence(evidence string, about ...Asset) {
	f.Evidence, f.Assets = append(f.Evidence, evidence), append(f.Assets, about...)
}

// withEvidence returns the findings that have evidence.
func withEvidence(findings ...Finding) []Finding {
	return slices.DeleteFunc(findings, func(f Finding) bool { return len(f.Evidence) == 0 })
}
