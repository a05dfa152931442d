package experiment_test

import (
	"strings"
	"testing"
)

func TestScriptTakesMetadataFromTheEntryOfTheSameAccount(t *testing.T) {
	p := planOf(t, `
cluster: {config: nats.conf, account: SHOP}
streams:
- {name: S, subjects: [s], account: BANK, metadata: {owner: BANK}}
- {name: S, subjects: [s], metadata: {owner: SHOP}}
consumers:
- {stream: S, name: c, metadata: {owner: SHOP}}
- {stream: S, name: c, account: BANK, metadata: {owner: BANK}}
script: [publish: s]`)
	for i, owner := range []string{"BANK", "SHOP", "SHOP", "BANK"} {
		if s := p.Script.Steps[i]; !strings.Contains(s.Data, `"owner":"`+owner+`"`) {
			t.Errorf("request %d, in account %q, is %s; want the owner %s", i+1, s.Account, s.Data, owner)
		}
	}
}
