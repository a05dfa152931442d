package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/unibus/unibus/sut/base/release"
)

// The meta group assigns every stream and consumer to servers. This file finds the two ways in
// which assignments and servers can disagree: an offline asset is assigned but not running, as
// happens after a downgrade, and an orphaned stream is running but not assigned.
//
// An asset is a stream or consumer. The checks work on a snapshot, what the cluster reported at one moment. A
// problem that may be transient must also show in a second snapshot, which is taken two seconds later.

// assignmentChecks compare what the meta group has assigned with what the servers run. A check's probe fetches
// extra data into the snapshot, and its judge computes the findings.
var assignmentChecks = []check{
	{
		id: "offline", needs: accountAccess,
		judge: offlineAssets, probe: probeOfflineStreams,
		severity: Critical,
		problem:  "Streams or consumers are offline: their servers refuse to run them, so clients cannot use them",
		fix:      "if you downgraded the servers, go back to the release that created these streams or consumers",
	},
	{
		id: "orphan", needs: serversAccess, mayBeTransient: true, judge: orphanedStreams,
		severity: Critical,
		problem:  "Servers run streams that the meta leader does not know about: a restart may delete them",
		fix:      "back up the directories of these streams from the store before you restart these servers",
	},
}

// offlineAsset is a stream or consumer that exists, but that its servers refuse to run.
type offlineAsset struct {
	Asset
	reason string
}

func (o offlineAsset) String() string {
	if o.Consumer != "" {
		return "consumer " + o.Consumer + " of " + o.Stream
	}
	return "stream " + o.Stream
}

func offlineAssets(s *snapshot) []Finding {
	slices.SortFunc(s.Offline, func(a, b offlineAsset) int {
		return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Consumer, b.Consumer))
	})
	var f Finding
	for _, o := range s.Offline {
		f.addEvidence(o.String()+": "+o.reason, o.Asset)
	}
	return withEvidence(f)
}

// probeOfflineStreams finds offline streams in the accounts for which no user has listed the
// streams. jsz and healthz omit an offline stream, but its servers still subscribe to the meta
// leader's stream info requests. A stream that has such a subscription and is not in the snapshot
// is recorded in s.notRunning, and is reported as offline if the previous snapshot recorded it too.
func probeOfflineStreams(ctx context.Context, s *snapshot) {
	unlistedAccounts := map[accountKey]*account{}
	for i, a := range s.Accounts {
		if !a.streamsListed {
			unlistedAccounts[a.key()] = &s.Accounts[i]
		}
	}
	// The request is expensive, so it is not repeated if the previous snapshot found no candidate.
	if len(unlistedAccounts) == 0 || s.before != nil && s.before.allRunning {
		return
	}
	s.notRunning = map[streamKey]bool{}
	var failed atomic.Bool
	var mu sync.Mutex
	inParallel(ctx, s.Nodes, func(n *node) {
		// Skip a server that is not clustered or is too old to have offline streams. Also skip one whose jsz
		// failed, because its running streams are then missing from the snapshot.
		if n.JS == nil || n.JS.Meta == nil || n.Failed["jsz"] != nil || !release.AtLeast(n.Version, "v2.11.9") {
			return
		}
		err := n.forEachAssignedStream(ctx, func(k streamKey) {
			mu.Lock()
			defer mu.Unlock()
			a := unlistedAccounts[accountKey{realm: k.realm, id: k.account}]
			if a == nil || s.notRunning[k] || s.find(k) != nil {
				return
			}
			s.notRunning[k] = true
			s.needsSecondSnapshot = true
			if s.before != nil && s.before.notRunning[k] { // if seen only once, it may just have been created
				s.Offline = append(s.Offline, offlineAsset{Asset: a.asset(k.name, "" /* consumer */),
					reason: "it is assigned to servers, but none of them runs it"})
			}
		})
		if err == nil {
			return
		}
		failed.Store(true)
		if what := "offline streams on " + shortName(n.Name); errors.Is(err, errDenied) {
			s.recordMissing(what, err.Error())
		} else {
			s.recordSkipped(what, "a response from the subsz endpoint, or a user in the account of those streams")
		}
	})
	s.allRunning = len(s.notRunning) == 0 && !failed.Load()
}

// forEachAssignedStream calls visit for each stream for which the server subscribes to
// $JSC.SI.<account>.<stream>, the subject on which the meta leader requests stream info.
func (n *node) forEachAssignedStream(ctx context.Context, visit func(streamKey)) error {
	q := monitorRequest{endpoint: "subsz", query: "subs=true&limit=" + noLimit + "&acc=" + url.QueryEscape(n.System),
		body: fmt.Sprintf(`{"subscriptions":true,"limit":%s,"account":%q}`, noLimit, n.System)}
	cost := requestCost{assets: n.assetCount(), inResponse: true}
	return n.send(ctx, q, cost, func(d *json.Decoder) error {
		return readObject(d, &struct{}{}, "subscriptions_list", func() error {
			return readEach(d, '[', func() error {
				var sub struct {
					Subject string `json:"subject"`
				}
				err := d.Decode(&sub)
				rest, ok := strings.CutPrefix(sub.Subject, "$JSC.SI.")
				if dot := strings.LastIndex(rest, "."); ok && dot > 0 && !strings.ContainsAny(rest, "*>") {
					visit(streamKey{realm: n.Realm, account: rest[:dot], name: rest[dot+1:]})
				}
				return err
			})
		})
	})
}

// orphanedStreams finds the streams that servers run, but that were absent from their account's
// stream list in both snapshots.
func orphanedStreams(s *snapshot) []Finding {
	var f Finding
	for i := range s.Streams {
		st := &s.Streams[i]
		// The first snapshot is compared with itself. A finding then causes a second snapshot.
		previous := cmp.Or(s.before, s).find(st.key())
		// Equal creation times rule out a recreated stream.
		if st.missingFromList && previous != nil && previous.missingFromList && previous.Created == st.Created {
			var servers []string
			for _, r := range st.ReportedReplicas {
				servers = append(servers, shortName(r.Node))
			}
			f.addEvidence(s.label(st)+" on "+list(servers), st.asset())
		}
	}
	return withEvidence(f)
}
