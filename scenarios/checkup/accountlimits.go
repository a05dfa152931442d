package checkup

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
)

// This file fills in the JetStream limits and usage of accounts, for the check on full accounts.
// Limits are kept by tier: account.Tiers has the keys "R1", "R3" and so on, by replica count, or
// the single key "" for an account without tiers. A snapshot is what the cluster reported at one
// moment.

// jwtLimits holds the JetStream limits in an account JWT, for the whole account or for one tier.
type jwtLimits struct {
	Memory    int64 `json:"mem_storage"`
	Storage   int64 `json:"disk_storage"`
	Streams   int   `json:"streams"`
	Consumers int   `json:"consumer"`
}

// readLimits completes the limits and usage of the accounts that have streams. jsz reports only
// byte counts and byte limits, and does not break them down by tier. In operator mode, the other
// limits are read from the account JWT. The other usage figures are computed from the streams.
func (s *snapshot) readLimits(ctx context.Context) {
	streamsByAccount := map[accountKey][]*stream{}
	for i := range s.Streams {
		k := s.Streams[i].owner()
		streamsByAccount[k] = append(streamsByAccount[k], &s.Streams[i])
	}
	inParallel(ctx, s.Accounts, func(a *account) {
		// An archive (s.recorded) has no accountz response.
		if len(streamsByAccount[a.key()]) > 0 && len(a.reportedBy.Operators) > 0 && !s.recorded {
			if err := a.readJWTLimits(ctx); err != nil {
				s.recordMissing("the limits of "+a.title(), err.Error())
			}
		}
		for _, st := range streamsByAccount[a.key()] {
			a.addStreamUsage(st)
		}
	})
}

// readJWTLimits copies the limits in the account JWT into a.Tiers. Tiered limits replace the single
// unnamed tier that was built from jsz.
func (a *account) readJWTLimits(ctx context.Context) error {
	var answer struct {
		Detail struct {
			JWT struct {
				NATS struct {
					Limits struct {
						jwtLimits
						Tiers map[string]jwtLimits `json:"tiered_limits"`
					} `json:"limits"`
				} `json:"nats"`
			} `json:"decoded_jwt"`
		} `json:"account_detail"`
	}
	q := monitorRequest{endpoint: "accountz", query: "acc=" + url.QueryEscape(a.ID),
		body: fmt.Sprintf(`{"account":%q}`, a.ID)}
	if err := a.reportedBy.query(ctx, q, &answer); err != nil {
		return err
	}
	claimed := answer.Detail.JWT.NATS.Limits
	if len(claimed.Tiers) == 0 {
		claimed.Tiers = map[string]jwtLimits{"": claimed.jwtLimits}
	} else {
		clear(a.Tiers)
	}
	for name, l := range claimed.Tiers {
		t := a.Tiers[name]
		t.Limits.Memory, t.Limits.Storage = l.Memory, l.Storage
		t.Limits.Streams, t.Limits.Consumers = l.Streams, l.Consumers
		a.Tiers[name] = t
	}
	return nil
}

// addStreamUsage adds a stream to the usage of its tier. As in the server, every replica's bytes
// count.
func (a *account) addStreamUsage(st *stream) {
	name, bytes := "", uint64(0) // without tiers, jsz has already reported the bytes
	if _, ok := a.Tiers[""]; !ok {
		replicas := cmp.Or(st.Config.Replicas, 1)
		name, bytes = fmt.Sprint("R", replicas), st.State.Bytes*uint64(replicas)
	}
	t := a.Tiers[name]
	t.Streams++
	t.Consumers += len(st.Consumers)
	if st.Config.Storage == "memory" {
		t.Memory += bytes
	} else {
		t.Storage += bytes
	}
	a.Tiers[name] = t
}
