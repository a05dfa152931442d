package membershipd

import (
	"fmt"
	"log/slog"

	"github.com/unibus/unibus/sut/membershipd/api"
	"github.com/unibus/unibus/sut/membershipd/certs"
	"github.com/unibus/unibus/sut/membershipd/clock"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// This file keeps names from earlier releases working.

// Values of Config.OnDamage, which are the former names of the policies in package repair.
const (
	OnDamageRebuild = "rebuild"  // repair.PolicyRepair
	OnDamageStayOut = "stay-out" // repair.PolicyHalt
	OnDamageIgnore  = "ignore"   // repair.PolicyIgnore
)

// policies maps each value of OnDamage to the equivalent value of OnCorruption.
var policies = map[string]string{
	OnDamageRebuild: repair.PolicyRepair, OnDamageStayOut: repair.PolicyHalt, OnDamageIgnore: repair.PolicyIgnore,
}

// translateOnDamage sets OnCorruption from the older OnDamage setting, if present. It fails if OnCorruption has a
// conflicting value other than its default.
func (c *Config) translateOnDamage() error {
	if c.OnDamage == "" {
		return nil
	}
	policy, ok := policies[c.OnDamage]
	if !ok {
		return fmt.Errorf("--on-damage %q: want %s, %s or %s", c.OnDamage, OnDamageRebuild, OnDamageStayOut,
			OnDamageIgnore)
	}
	if c.OnCorruption != policy && c.OnCorruption != DefaultConfig().OnCorruption && c.OnCorruption != "" {
		return fmt.Errorf("--on-damage=%s contradicts --on-corruption=%s: give only the latter", c.OnDamage,
			c.OnCorruption)
	}
	c.OnCorruption = policy
	return nil
}

// warnIfOnDamageSet tells an operator who still uses OnDamage which setting replaces it.
func (c Config) warnIfOnDamageSet(log *slog.Logger) {
	if c.OnDamage != "" {
		log.Warn("--on-damage and UNIBUS_ON_DAMAGE are now called --on-corruption and UNIBUS_ON_CORRUPTION",
			"on_damage", c.OnDamage, "on_corruption", c.OnCorruption)
	}
}

// AddToSeedFile has moved.
//
// Deprecated: use [api.AddToSeedFile].
func AddToSeedFile(path, name, nkey, role string) (bool, error) {
	return api.AddToSeedFile(path, name, nkey, role)
}

// ErrSeed has moved.
//
// Deprecated: use [api.ErrSeed].
var ErrSeed = api.ErrSeed

// SeedFile has moved.
//
// Deprecated: use [api.SeedFile].
type SeedFile = api.SeedFile

// AuditRecord has moved.
//
// Deprecated: use [control.AuditRecord].
type AuditRecord = control.AuditRecord

// AuditStream has moved.
//
// Deprecated: use [streams.AuditStream].
const AuditStream = streams.AuditStream

// BucketMembers has moved.
//
// Deprecated: use [streams.BucketMembers].
const BucketMembers = streams.BucketMembers

// BucketNodes has moved.
//
// Deprecated: use [streams.BucketNodes].
const BucketNodes = streams.BucketNodes

// BucketRoles has moved.
//
// Deprecated: use [streams.BucketRoles].
const BucketRoles = streams.BucketRoles

// BucketRooms has moved.
//
// Deprecated: use [streams.BucketRooms].
const BucketRooms = streams.BucketRooms

// BucketSettings has moved.
//
// Deprecated: use [streams.BucketSettings].
const BucketSettings = streams.BucketSettings

// BucketUsers has moved.
//
// Deprecated: use [streams.BucketUsers].
const BucketUsers = streams.BucketUsers

// ErrClockWrong was renamed.
//
// Deprecated: use [clock.ErrWrong].
var ErrClockWrong = clock.ErrWrong

// OnClockIgnore was renamed.
//
// Deprecated: use [clock.Ignore].
const OnClockIgnore = clock.Ignore

// OnClockStayOut was renamed.
//
// Deprecated: use [clock.StayOut].
const OnClockStayOut = clock.StayOut

// ErrTLS was renamed.
//
// Deprecated: use [certs.ErrUnusable].
var ErrTLS = certs.ErrUnusable

// TLSNone was renamed.
//
// Deprecated: use [certs.ClientAuthNone].
const TLSNone = certs.ClientAuthNone

// TLSVerify was renamed.
//
// Deprecated: use [certs.ClientAuthVerify].
const TLSVerify = certs.ClientAuthVerify
