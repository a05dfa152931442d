package observe

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestFetchOutwaitsAProbe(t *testing.T) {
	fetching, resume := make(chan struct{}), make(chan struct{})
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/fetch" {
			close(fetching)
		}
		<-resume
		_, _ = w.Write([]byte("7"))
	}))
	defer node.Close()
	var got int
	fetched := make(chan error, 1)
	go func() { fetched <- FetchJSON(t.Context(), node.URL+"/fetch", &got) }()
	<-fetching

	// The node stalls until a probe that began after the fetch has given up.
	_, _, err := Get(t.Context(), node.URL+"/probe")
	close(resume)
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the probe ends with %v, want a timeout", err)
	}
	if err := <-fetched; err != nil || got != 7 {
		t.Errorf("fetched %d (%v), want 7", got, err)
	}
}
