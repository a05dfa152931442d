package membershipd

import (
	"fmt"
	"log/slog"

	"github.com/unibus/unibus/sut/membershipd/repair"
)

// This file reads --on-damage, which hosts installed with release 0.1.0 may have stored as UNIBUS_ON_DAMAGE.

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
