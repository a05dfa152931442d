package checkup

import (
	"context"
	"sync"
)

type progressKey struct{}

// WithProgress returns a context that makes [Run] and [RunArchive] call show with a short
// description of each step as it begins. Calls to show are never concurrent.
func WithProgress(ctx context.Context, show func(doing string)) context.Context {
	var mu sync.Mutex
	return context.WithValue(ctx, progressKey{}, func(doing string) {
		mu.Lock()
		defer mu.Unlock()
		show(doing)
	})
}

func reportProgress(ctx context.Context, doing string) {
	if show, ok := ctx.Value(progressKey{}).(func(string)); ok {
		show(doing)
	}
}
