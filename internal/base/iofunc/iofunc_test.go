package iofunc

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestCallbacksGetRunningTotals(t *testing.T) {
	var out strings.Builder
	var read, written []int64
	reads := 0
	r := AfterRead(BeforeRead(iotest.OneByteReader(strings.NewReader("ab")), func() { reads++ }), func(n int64) { read = append(read, n) })
	_, err := io.Copy(AfterWrite(&out, func(n int64) { written = append(written, n) }), Throttled(t.Context(), r, nil))
	if err != nil || out.String() != "ab" || reads != 3 || !slices.Equal(read, []int64{1, 2, 2}) || !slices.Equal(written, []int64{1, 2}) {
		t.Errorf("copied %q in %d reads, with the totals %v and %v: %v", out.String(), reads, read, written, err)
	}
}

func TestReadsStopWithTheContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for want, r := range map[string]io.Reader{
		"":   WithContext(ctx, strings.NewReader("ab")),
		"ab": Throttled(ctx, strings.NewReader("ab"), func(ctx context.Context, _ int) error { return ctx.Err() }),
	} {
		if got, err := io.ReadAll(r); string(got) != want || !errors.Is(err, context.Canceled) {
			t.Errorf("read %q, want %q: %v", got, want, err)
		}
	}
}
