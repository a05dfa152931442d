package firewall_test

import (
	"slices"
	"strings"
	"testing"
)

func TestListsAreAnsweredOnceAndNotPassedOn(t *testing.T) {
	text := "PUB $JS.API.STREAM.LIST " + inbox + " 2\r\n{}\r\nPUB $JS.API.STREAM.NAMES 0\r\n\r\n" +
		"HPUB $JS.API.STREAM.NAMES " + inbox + " 12 14\r\nNATS/1.0\r\n\r\n{}\r\nPING\r\n"
	for seed := range uint64(200) {
		var asked []string
		rules := aliceRules
		rules.List = func(subject, _ string, request []byte) { asked = append(asked, subject+string(request)) }
		got, err := filterWith(rules, text, seed)
		if err != nil || got != strings.Repeat("UNSUB unibus.listed\r\n", 3)+"PING\r\n" {
			t.Fatalf("seed %d: the server gets %q, %v", seed, got, err)
		}
		got, _ = filterWith(rules, "PUB $JS.API.STREAM.LIST _INBOX_bob.1 0\r\n\r\n", seed)
		want := []string{"$JS.API.STREAM.LIST{}", "$JS.API.STREAM.NAMES{}"}
		if !slices.Equal(asked, want) || !strings.Contains(got, "_R_.reply.") {
			t.Fatalf("seed %d: answered %q; a foreign reply becomes %q", seed, asked, got)
		}
	}
}
