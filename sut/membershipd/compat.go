package membershipd

import (
	"fmt"
	"net/http"
	"sync"

	"github.com/unibus/unibus/sut/membershipd/repair"
)

// Values of Config.OnDamage, which are the former names of the policies in package repair.
const (
	OnDamageRebuild = "rebuild"  // repair.PolicyRepair
	OnDamageStayOut = "stay-out" // repair.PolicyHalt
	OnDamageIgnore  = "ignore"   // repair.PolicyIgnore
)

// policies has the value of OnCorruption for each value of OnDamage.
var policies = map[string]string{
	OnDamageRebuild: repair.PolicyRepair, OnDamageStayOut: repair.PolicyHalt, OnDamageIgnore: repair.PolicyIgnore,
}

// translateOnDamage sets OnCorruption from OnDamage, if that is set.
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

// warnOfOnDamage says what to write in the place of OnDamage.
func (d *Daemon) warnOfOnDamage() {
	if d.cfg.OnDamage != "" {
		d.log.Warn("--on-damage and UNIBUS_ON_DAMAGE are now called --on-corruption and UNIBUS_ON_CORRUPTION",
			"on_damage", d.cfg.OnDamage, "on_corruption", d.cfg.OnCorruption)
	}
}

// servez answers at the former name of /readyz.
func (d *Daemon) servez() http.HandlerFunc {
	warn := sync.OnceFunc(func() { d.log.Warn("/servez is now called /readyz") })
	return func(w http.ResponseWriter, r *http.Request) {
		warn()
		d.serveTraffic(w, r)
	}
}

var descRebuilt = gauge("store_rebuilt", "The former name of unibus_store_repaired.")
