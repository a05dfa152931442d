package main

import (
	"compress/flate"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"time"
)

// language uses the features of Go that have unusual control flow or memory access. Then it waits, so
// that a test can read its memory.
func language() {
	debug.SetGCPercent(10)
	done := make(chan string)
	for i := range 8 {
		go func() { done <- fmt.Sprint(tangled(i), deep(200*i, record{}), overlapping(), panics(i), libraries()) }()
	}
	for range 8 {
		fmt.Println(<-done)
	}
	fmt.Println(numbers())
	fmt.Println("done")
	time.Sleep(time.Hour)
}

type record struct {
	Odd   [37]byte
	Ratio float32
	Next  *record
}

// tangled has overlapping loops with several entries, and switches goroutines inside them.
func tangled(n int) (sum int) {
	if n%2 == 0 {
		goto second
	}
first:
	sum += 3
	runtime.Gosched()
second:
	for i := range n {
		if sum += i; rand.IntN(9) == 0 {
			goto first
		}
		runtime.Gosched()
	}
	if sum++; sum < 500 {
		goto second
	}
	return sum
}

// deep makes the stack grow and move.
func deep(n int, r record) float32 {
	if n == 0 {
		runtime.GC()
		return r.Ratio
	}
	r.Odd[n%len(r.Odd)]++
	r.Ratio += float32(math.Sqrt(float64(n)))
	return deep(n-1, r) + float32(r.Odd[36])
}

func overlapping() (b [100]byte) {
	for i := range b {
		b[i] = byte(i)
	}
	copy(b[3:73], b[:70])
	copy(b[20:61], b[25:66])
	*(*[19]byte)(b[77:]) = [19]byte{}
	return b
}

// panics fails at one of several lines, and returns the stack trace.
func panics(n int) (trace string) {
	defer func() { trace = fmt.Sprint(recover(), string(debug.Stack())) }()
	var r *record
	for range n {
		r = &record{Next: r}
	}
	r = r.Next
	r = r.Next
	r = r.Next
	return fmt.Sprint(r.Odd[100/(n-4)])
}

func libraries() []byte {
	sum := sha256.New()
	w, err := flate.NewWriter(sum, flate.BestCompression)
	check(err)
	numbers := rand.Perm(3000)
	reflect.ValueOf(slices.Sort[[]int]).Call([]reflect.Value{reflect.ValueOf(numbers[:1500])})
	text, err := json.Marshal(map[string]any{"numbers": numbers, "record": record{Ratio: rand.Float32()}})
	check(err)
	_, err = w.Write(regexp.MustCompile(`(\d)7+`).ReplaceAll(text, []byte("$1")))
	check(err)
	check(w.Close())
	return sum.Sum(nil)
}
