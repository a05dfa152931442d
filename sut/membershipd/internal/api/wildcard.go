package api

import (
	"context"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// checkRecord validates a role or a room. If one of the record's subscription subjects is rejected, that counts as an
// action of the WildcardAllowed workaround.
func checkRecord(ctx context.Context, record interface{ Check() error }, subscriptions []string) error {
	tooWide := slices.ContainsFunc(subscriptions, func(s string) bool { return access.CheckSubscription(s) != nil })
	workaround.FromContext(ctx).CountIf(tooWide, workaround.WildcardAllowed)
	return firstInvalid(record.Check())
}
