package main

import (
	"strings"
	"testing"
)

func TestOnDamageAndOnCorruption(t *testing.T) {
	const old, current = "UNIBUS_ON_DAMAGE", "UNIBUS_ON_CORRUPTION"
	for _, tc := range []struct {
		args string
		env  map[string]string
		want string // OnDamage/OnCorruption; "" for an error
	}{
		{"--on-damage=stay-out", nil, "stay-out/repair"},
		{"", map[string]string{old: "ignore"}, "ignore/repair"},
		{"--on-damage=rebuild", map[string]string{current: "halt"}, "rebuild/repair"},
		{"--on-corruption=repair", map[string]string{old: "ignore"}, "/repair"},
		{"--on-corruption=repair --on-damage=ignore", nil, ""},
		{"", map[string]string{old: "ignore", current: "repair"}, ""},
	} {
		cfg, err := serveWith(tc.env, strings.Fields(tc.args)...)
		if (err != nil) != (tc.want == "") || err == nil && cfg.OnDamage+"/"+cfg.OnCorruption != tc.want {
			t.Errorf("%+v: got %s/%s, %v", tc, cfg.OnDamage, cfg.OnCorruption, err)
		}
	}
}
