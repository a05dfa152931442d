package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/unibus/unibus/sut/internal/release"
)

// assignmentChecks compare what the meta group has assigned with what the servers run.
var assignmentChecks = []check{
	{
		id: "offline", about: "offline streams and consumers", needs: accountAccess, judge: offline, probe: findIdle,
		severity: Critical, problem: "Servers refuse to run streams or consumers",
		fix: "after a downgrade, go back to the release that created them",
	},
	{
		id: "orphan", about: "orphaned streams", needs: serversAccess, passes: true, judge: orphans,
		severity: Critical, problem: "Servers run streams that the meta leader does not know: a restart may delete them",
		fix: "copy their directories from the store before you restart these servers",
	},
}

type offlineAsset struct {
	Asset
	why string
}

func (o offlineAsset) String() string {
	if o.Consumer != "" {
		return "consumer " + o.Consumer + " of " + o.Stream
	}
	return "stream " + o.Stream
}

func offline(s *snapshot) []Finding {
	slices.SortFunc(s.Offline, func(a, b offlineAsset) int {
		return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Consumer, b.Consumer))
	})
	var f Finding
	for _, o := range s.Offline {
		f.list(o.String()+": "+o.why, o.Asset)
	}
	return proven(f)
}

// findIdle finds offline streams without a user of their account. jsz and healthz leave them out,
// but their servers still subscribe to the meta leader's requests for their state.
func findIdle(ctx context.Context, s *snapshot) {
	unlisted := map[accountKey]*account{}
	for i, a := range s.Accounts {
		if !a.listed {
			unlisted[a.key()] = &s.Accounts[i]
		}
	}
	if len(unlisted) == 0 || s.before != nil && s.before.noneIdle {
		return
	}
	s.idle = map[streamKey]bool{}
	var failed atomic.Bool
	var mu sync.Mutex
	each(ctx, s.Nodes, func(n *node) {
		if n.JS == nil || n.JS.Meta == nil || n.Untold["jsz"] != nil || !release.AtLeast(n.Version, "v2.11.9") {
			return
		}
		err := n.answersFor(ctx, func(k streamKey) {
			mu.Lock()
			defer mu.Unlock()
			a := unlisted[accountKey{k.realm, k.account}]
			if a == nil || s.idle[k] || s.find(k) != nil {
				return
			}
			s.idle[k], s.again = true, true
			if s.before != nil && s.before.idle[k] { // else it may just have been created
				s.Offline = append(s.Offline, offlineAsset{a.asset(k.name, ""), "it is assigned, and no server runs it"})
			}
		})
		if err != nil {
			failed.Store(true)
			s.skip("offline streams on "+shortName(n.Name), "an answer to subsz, or a user of their account")
		}
	})
	s.noneIdle = len(s.idle) == 0 && !failed.Load()
}

// answersFor tells the streams whose state the server offers to the meta leader.
func (n *node) answersFor(ctx context.Context, tell func(streamKey)) error {
	q := question{"subsz", "subs=true&limit=" + noLimit + "&acc=" + url.QueryEscape(n.System),
		fmt.Sprintf(`{"subscriptions":true,"limit":%s,"account":%q}`, noLimit, n.System)}
	return n.asker(ctx, q, cost{n.assets(), true}, func(d *json.Decoder) error {
		return readObject(d, &struct{}{}, "subscriptions_list", func() error {
			return readEach(d, '[', func() error {
				var sub struct {
					Subject string `json:"subject"`
				}
				err := d.Decode(&sub)
				rest, ok := strings.CutPrefix(sub.Subject, "$JSC.SI.")
				if dot := strings.LastIndex(rest, "."); ok && dot > 0 && !strings.ContainsAny(rest, "*>") {
					tell(streamKey{n.Realm, rest[:dot], rest[dot+1:]})
				}
				return err
			})
		})
	})
}

// orphans finds the streams that the list of their account has lacked at both looks.
func orphans(s *snapshot) []Finding {
	var f Finding
	for i := range s.Streams {
		st := &s.Streams[i]
		if was := cmp.Or(s.before, s).find(st.key()); st.unlisted && was != nil && was.unlisted && was.Created == st.Created {
			var on []string
			for _, r := range st.Copies {
				on = append(on, shortName(r.Node))
			}
			f.list(s.label(st)+" on "+list(on), st.asset())
		}
	}
	return proven(f)
}
