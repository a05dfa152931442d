package membershipd

import (
	"slices"

	"github.com/unibus/unibus/sut/membershipd/internal/api"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file has what the command line needs from the node's internal packages, which it cannot import.

// AccountBus is the NATS account that holds the users' streams.
const AccountBus = streams.AccountBus

// IsAuditedBucket reports whether the changes to a control bucket are recorded in the audit trail.
func IsAuditedBucket(bucket string) bool { return slices.Contains(streams.AuditedBuckets, bucket) }

// AddToSeedFile adds a user with a built-in role to the seed file, and creates the file if necessary. It reports no
// change if the file already has a user with that name and key.
func AddToSeedFile(path, name, nkey, role string) (changed bool, err error) {
	return api.AddToSeedFile(path, name, nkey, role)
}
