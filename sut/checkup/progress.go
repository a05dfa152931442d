package checkup

import (
	"context"
	"sync"
)

type progressKey struct{}

// WithProgress returns a context with which [Run] tells show what it is doing. The calls do not
// overlap.
func WithProgress(ctx context.Context, show func(doing string)) context.Context {
	var mu sync.Mutex
	return context.WithValue(ctx, progressKey{}, func(doing string) {
		mu.Lock()
		defer mu.Unlock()
		show(doing)
	})
}

func progress(ctx context.Context, doing string) {
	if show, ok := ctx.Value(progressKey{}).(func(string)); ok {
		show(doing)
	}
}
