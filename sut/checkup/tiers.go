package checkup

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
)

// claimedLimits are the limits of a tier in an account's JWT.
type claimedLimits struct {
	Memory    int64 `json:"mem_storage"`
	Storage   int64 `json:"disk_storage"`
	Streams   int   `json:"streams"`
	Consumers int   `json:"consumer"`
}

// readLimits completes the tiers of the accounts that have streams. jsz tells only bytes, and nothing
// of tiers. Under an operator, the rest is in the account's JWT.
func (s *snapshot) readLimits(ctx context.Context) {
	owned := map[accountKey][]*stream{}
	for i := range s.Streams {
		k := s.Streams[i].owner()
		owned[k] = append(owned[k], &s.Streams[i])
	}
	each(ctx, s.Accounts, func(a *account) {
		if len(owned[a.key()]) > 0 && len(a.knownTo.Operators) > 0 && !s.recorded {
			if err := a.readClaims(ctx); err != nil {
				s.fail("the limits of "+a.title(), err)
			}
		}
		for _, st := range owned[a.key()] {
			a.charge(st)
		}
	})
}

func (a *account) readClaims(ctx context.Context) error {
	var answer struct {
		Detail struct {
			JWT struct {
				NATS struct {
					Limits struct {
						claimedLimits
						Tiers map[string]claimedLimits `json:"tiered_limits"`
					} `json:"limits"`
				} `json:"nats"`
			} `json:"decoded_jwt"`
		} `json:"account_detail"`
	}
	q := question{"accountz", "acc=" + url.QueryEscape(a.ID), fmt.Sprintf(`{"account":%q}`, a.ID)}
	if err := a.knownTo.ask(ctx, q, &answer); err != nil {
		return err
	}
	claimed := answer.Detail.JWT.NATS.Limits
	if len(claimed.Tiers) == 0 {
		claimed.Tiers = map[string]claimedLimits{"": claimed.claimedLimits}
	} else {
		clear(a.Tiers)
	}
	for name, l := range claimed.Tiers {
		t := a.Tiers[name]
		t.Limits.Memory, t.Limits.Storage, t.Limits.Streams, t.Limits.Consumers = l.Memory, l.Storage, l.Streams, l.Consumers
		a.Tiers[name] = t
	}
	return nil
}

// charge counts a stream in its tier, as the server does.
func (a *account) charge(st *stream) {
	name, bytes := "", uint64(0) // without tiers, the server has told the bytes
	if _, ok := a.Tiers[""]; !ok {
		replicas := cmp.Or(st.Config.Replicas, 1)
		name, bytes = fmt.Sprint("R", replicas), st.State.Bytes*uint64(replicas)
	}
	t := a.Tiers[name]
	t.Streams, t.Consumers = t.Streams+1, t.Consumers+len(st.Consumers)
	if st.Config.Storage == "memory" {
		t.Memory += bytes
	} else {
		t.Storage += bytes
	}
	a.Tiers[name] = t
}
