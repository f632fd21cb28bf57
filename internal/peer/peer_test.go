package peer

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
)

type question struct {
	Want string `json:"want"`
}

// node starts a server with one route for each kind of node response.
func node(t *testing.T) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /echo/{word}", Serve(func(r *http.Request) (string, error) { return r.PathValue("word"), nil }))
	mux.HandleFunc("PUT /take", Take(100, func(_ *http.Request, in question) (None, error) {
		if in.Want != "this" {
			return None{}, errs.New(errs.Conflict, "not %s", in.Want).WithField("want").WithHint("ask for this")
		}
		return None{}, nil
	}))
	mux.HandleFunc("GET /text", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "the disk is slow", http.StatusTeapot) })
	mux.HandleFunc("GET /rubbish", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>") })
	mux.HandleFunc("GET /never", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

func TestNodeErrorsKeepTheirCode(t *testing.T) {
	base := node(t)
	for name, c := range map[string]struct {
		q    Call
		code errs.Code
		says string
	}{
		"an error":               {Call{Method: http.MethodPut, Path: "/take", In: question{"that"}}, errs.Conflict, "ask for this"},
		"a question too long":    {Call{Method: http.MethodPut, Path: "/take", In: question{strings.Repeat("x", 100)}}, errs.TooLarge, "limit of 100"},
		"no JSON":                {Call{Method: http.MethodPut, Path: "/take", Body: strings.NewReader("{"), Size: 1}, errs.InvalidJSON, "read the request"},
		"text of 0.1.0":          {Call{Path: "/text"}, errs.Unavailable, "the disk is slow"},
		"a path of a later one":  {Call{Path: "/later?x=1"}, errs.NotFound, "404 Not Found for /later"},
		"an answer that is none": {Call{Path: "/rubbish"}, errs.Unavailable, "read the response"},
		"no answer in time":      {Call{Path: "/never", Within: 50 * time.Millisecond}, errs.Unavailable, "is unreachable"},
	} {
		var out string
		err := Client{HTTP: http.DefaultClient}.Do(t.Context(), base, c.q, &out)
		if errs.CodeOf(err) != c.code || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", name, err)
		}
	}
	err := Client{HTTP: http.DefaultClient}.Do(t.Context(), base, Call{Path: "/text"}, nil)
	if text := (Text{}); !errors.As(err, &text) || text.Status != http.StatusTeapot {
		t.Errorf("its status is lost: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := (Client{HTTP: http.DefaultClient}).Do(ended, base, Call{Path: "/echo/x"}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("the end of the asker is lost: %v", err)
	}
}

func TestResponseIsDecodedAndTimed(t *testing.T) {
	base, told := node(t), 0
	c := Client{HTTP: http.DefaultClient, OnResponse: func(node string, asked, answered time.Time, header http.Header) {
		if told++; !strings.Contains(base, node) || answered.Before(asked) || header.Get("Date") == "" {
			t.Errorf("%s asked %s, answered %s: %v", node, asked, answered, header)
		}
	}}
	var out string
	if err := c.Do(t.Context(), base+"/", Call{Path: "/echo/word"}, &out); err != nil || out != "word" {
		t.Errorf("%q, %v", out, err)
	}
	if err := c.Do(t.Context(), base, Call{Method: http.MethodPut, Path: "/take", In: question{"this"}}, nil); err != nil {
		t.Error(err)
	}
	if told != 2 {
		t.Errorf("%d answers were told of", told)
	}
}
