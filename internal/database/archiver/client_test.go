package archiver

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyTheStartOfABaseBackupTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := Client{Do: func(ctx context.Context, _, _ string, _ io.Reader) (*http.Response, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}}
		if _, err := hung.StartBackup(t.Context()); err == nil {
			t.Error("the backup started")
		}

		var request context.Context
		b, err := Client{Do: func(ctx context.Context, _, _ string, _ io.Reader) (*http.Response, error) {
			request = ctx
			return &http.Response{Body: io.NopCloser(strings.NewReader(`"` + OverlayPrefix + `1"`))}, nil
		}}.StartBackup(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		if time.Sleep(2 * startTimeout); request.Err() != nil {
			t.Error("a long backup was canceled")
		}
	})
}

func TestANullFileIsRefused(t *testing.T) {
	s, err := Client{Do: func(context.Context, string, string, io.Reader) (*http.Response, error) {
		return &http.Response{Body: io.NopCloser(strings.NewReader(`{"files":[null]}`))}, nil
	}}.Status(t.Context())
	if err == nil || len(s.Files) > 0 {
		t.Errorf("got %+v, %v", s, err)
	}
}
