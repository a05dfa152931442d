package firewall_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestWriterCannotEraseABucket(t *testing.T) {
	rules := aliceRules
	rules.MayPublish = func(s string) bool { return below(s, "$KV.carts.") }
	for value, allowed := range map[string]bool{"sub": true, "all": false, "ALL": false} {
		header := "NATS/1.0\r\nNats-Rollup: " + value + "\r\n\r\n"
		text := fmt.Sprintf("HPUB $KV.carts.k %d %[1]d\r\n%s\r\n", len(header), header)
		got, err := filterWith(rules, text, 1)
		if err != nil || (got == text) != allowed {
			t.Errorf("Nats-Rollup: %s becomes %q, %v", value, got, err)
		}
	}
}

func TestWriterCannotEraseAnObjectStore(t *testing.T) {
	rules := aliceRules
	rules.MayPublish = func(s string) bool {
		return below(s, "$JS.API.STREAM.PURGE.OBJ_") || s == "$JS.API.STREAM.MSG.DELETE.OBJ_managed"
	}
	for _, c := range []struct {
		store, body string
		allowed     bool
	}{
		{"images", `{"filter":"$O.images.C.nuid"}`, true},
		{"images", `{"filter":"$O.images.M.bG9nbw=="}`, true},
		{"images", ``, false},
		{"images", `{"seq":100}`, false},
		{"images", `{"keep":1}`, false},
		{"images", `{"filter":"$O.images.C.*"}`, false},
		{"images", `{"filter":"$O.images.>"}`, false},
		{"images", `{"filter":"$O.images.C.nuid"}{"filter":""}`, false},
		{"managed", ``, true},
	} {
		text := fmt.Sprintf("PUB $JS.API.STREAM.PURGE.OBJ_%s %s %d\r\n%s\r\n", c.store, inbox, len(c.body), c.body)
		got, err := filterWith(rules, text, 1)
		if err != nil || (got == text) != c.allowed || strings.Contains(got, "_R_.purge-") == c.allowed {
			t.Errorf("%+v becomes %q, %v", c, got, err)
		}
	}
}
