package main

import (
	"strings"
	"testing"
)

func TestRoleFileIsReadToItsEnd(t *testing.T) {
	const role = `{"name": "trader", "publish": ["orders.>"]}` + "\n"
	if r, err := readRole("-", strings.NewReader(role)); err != nil || r.Name != "trader" {
		t.Errorf("got %+v, %v", r, err)
	}
	for _, between := range []string{"", strings.Repeat(" ", maxRoleFile)} {
		if _, err := readRole("-", strings.NewReader(role+between+`{"deny": ["orders.admin"]}`)); err == nil {
			t.Errorf("a second value after %d bytes is ignored", len(between))
		}
	}
}
