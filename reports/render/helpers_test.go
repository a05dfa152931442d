package render_test

import (
	"testing"
	"time"
)

const second = int64(time.Second)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
