package tick

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTicksDoNotDependOnTheStart(t *testing.T) {
	for _, late := range []time.Duration{0, time.Nanosecond, 370 * time.Millisecond, 999 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			midnight := time.Now()
			at := func(what string, ms int64) {
				if got := time.Since(midnight); got != time.Duration(ms)*time.Millisecond {
					t.Errorf("started at %v: %s came at %v, want %d ms", late, what, got, ms)
				}
			}
			<-time.After(late)
			ticks := Every(t.Context(), time.Second)
			<-ticks
			at("the first tick", 1000)
			for range 3 {
				WaitHalfway(t.Context(), time.Second)
			}
			<-ticks
			at("the tick that was kept", 3500)
			<-ticks
			at("the next tick", 4000)
		})
	}
}
