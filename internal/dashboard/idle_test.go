package dashboard_test

import (
	"bufio"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/deadline/deadlinetest"
	"kontiki/internal/base/testtier"
	"kontiki/internal/dashboard"
)

func TestIdleStreamsStayOpen(t *testing.T) {
	testtier.Slow(t)
	for _, path := range []string{"/api/events", "/api/deployments/{id}/events", "/api/projects/shop/logs?follow=true", "/page/events", "/page/logs/shop"} {
		t.Run(path, func(t *testing.T) {
			deadlinetest.EachProtocol(t, func(t *testing.T, serve func(*http.Server) *http.Client) {
				c := newCluster(t)
				id := c.deploy(t, "shop", "")
				req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://node"+strings.Replace(path, "{id}", id, 1), http.NoBody)
				if err != nil {
					t.Fatal(err)
				}
				handler := c.api
				if strings.HasPrefix(path, "/page/") {
					handler = dashboard.New(c.api)
					req.AddCookie(c.signIn(t))
				} else {
					req.Header.Set("Authorization", "Bearer "+fsmtest.Secret)
				}
				res, err := serve(&http.Server{Handler: handler, ReadTimeout: 3 * time.Second, WriteTimeout: 4 * time.Second}).Do(req)
				if err != nil {
					t.Fatal(err)
				}
				defer res.Body.Close()
				lines := bufio.NewScanner(res.Body)
				for start := time.Now(); time.Since(start) < 15*time.Second; { // until the first heartbeat
					if !lines.Scan() {
						t.Fatalf("status %d: the stream ended after %s: %v", res.StatusCode, time.Since(start), lines.Err())
					}
				}
			})
		})
	}
}
