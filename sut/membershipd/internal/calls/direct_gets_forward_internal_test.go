package calls

import (
	"reflect"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestAForwardedGetNeedsAllItsFields(t *testing.T) {
	const withoutBody = "peer APP KV_a $JS.API.DIRECT.GET.KV_a _INBOX.1 "
	for _, body := range []string{"", `{"last_by_subj": "a"}`} {
		want := forwardedGet{
			sender: "peer",
			stream: streamName{Account: "APP", Stream: "KV_a"},
			get:    seam.DirectGet{Subject: "$JS.API.DIRECT.GET.KV_a", Reply: "_INBOX.1", Body: []byte(body)},
		}
		if got, ok := parseForwardedGet(withoutBody + body); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("with the body %q: got %+v, %t; want %+v", body, got, ok, want)
		}
	}
	for end := range len(withoutBody) {
		if got, ok := parseForwardedGet(withoutBody[:end]); ok {
			t.Errorf("the truncated message %q was decoded as %+v", withoutBody[:end], got)
		}
	}
}
