package backup

import "testing"

func TestStoredFactsOpen(t *testing.T) {
	for _, release := range []string{"f3fc52bb", "cb3bef2b", "531ec4e2", "77cd8d2a", "edd52e42"} {
		b := sure(Open(t.Context(), "testdata/"+release+"/backup.tar"))
		defer b.Close() //nolint:errcheck // only read
		if f := b.Streams[0].extras; f.Redelivered["worker"] != 1 {
			t.Errorf("%s: %+v", release, f)
		}
	}
}
