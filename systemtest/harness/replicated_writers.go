package harness

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/internal/base/backoff"
)

// Writers insert numbered rows through the web application of a ReplicatedCluster, and record the acknowledged ones.
type Writers struct {
	c    *ReplicatedCluster
	Stop func() // waits for the writes in progress

	mu           sync.Mutex
	last         int64
	acknowledged []Commit
	failed       int
	lastError    error
}

// Commit is an acknowledged write.
type Commit struct {
	ID          int64
	Sent, Acked time.Time
}

// StartWriters starts one writer for each node's ingress. Each waits for pause between two writes.
func (c *ReplicatedCluster) StartWriters(t *testing.T, pause time.Duration) *Writers {
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var wg sync.WaitGroup
	w := &Writers{c: c, last: time.Now().UnixMicro(), Stop: func() { cancel(); wg.Wait() }} // later Writers use other IDs
	t.Cleanup(w.Stop)
	for _, n := range c.Nodes {
		client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{}}
		wg.Go(func() {
			defer client.CloseIdleConnections()
			for backoff.For(ctx, pause) == nil {
				w.write(client, n)
			}
		})
	}
	return w
}

func (w *Writers) write(client *http.Client, n *Node) {
	w.mu.Lock()
	w.last++
	commit := Commit{ID: w.last, Sent: time.Now()}
	w.mu.Unlock()
	res, err := client.Do(&http.Request{Method: http.MethodPost, Host: Host(ReplicatedProject),
		URL: &url.URL{Scheme: "http", Host: n.IngressAddr, Path: "/write", RawQuery: fmt.Sprint("id=", commit.ID)}})
	if err == nil {
		if _ = res.Body.Close(); res.StatusCode != http.StatusOK {
			err = fmt.Errorf("status %d through %s", res.StatusCode, n.Name)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if commit.Acked = time.Now(); err == nil {
		w.acknowledged = append(w.acknowledged, commit)
	} else {
		w.failed, w.lastError = w.failed+1, err
	}
}

// Commits returns the acknowledged writes, in the order of their acknowledgement, and the number of the others.
func (w *Writers) Commits() (acknowledged []Commit, failed int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acknowledged), w.failed
}

// AwaitWrites waits until 20 writes that were sent after since are acknowledged. It returns the time from since to the first of them.
func (w *Writers) AwaitWrites(t *testing.T, since time.Time) (first time.Duration) {
	t.Helper()
	Await(t, "acknowledged writes", 2*time.Minute, func() error {
		commits, _ := w.Commits()
		if commits = slices.DeleteFunc(commits, func(c Commit) bool { return c.Sent.Before(since) }); len(commits) < 20 {
			w.mu.Lock()
			defer w.mu.Unlock()
			return fmt.Errorf("there are %d; the last error is: %v", len(commits), w.lastError)
		}
		first = commits[0].Acked.Sub(since)
		return nil
	})
	return first
}

// LongestPause returns the longest time without an acknowledgement between since and the last one.
func (w *Writers) LongestPause(since time.Time) (longest time.Duration) {
	commits, _ := w.Commits()
	for _, c := range commits {
		if c.Acked.After(since) {
			longest, since = max(longest, c.Acked.Sub(since)), c.Acked
		}
	}
	return longest
}

// Missing returns the writes that have been acknowledged so far, and that the database does not have.
func (w *Writers) Missing(t *testing.T) []Commit {
	t.Helper()
	commits, _ := w.Commits()
	have := map[string]bool{}
	for id := range strings.FieldsSeq(w.c.SQL(t, "SELECT id FROM commits WHERE body = md5(id::text)")) {
		have[id] = true
	}
	return slices.DeleteFunc(commits, func(c Commit) bool { return have[strconv.FormatInt(c.ID, 10)] })
}

// Check waits for new writes, and fails the test unless the database has every acknowledged one.
func (w *Writers) Check(t *testing.T) {
	t.Helper()
	w.AwaitWrites(t, time.Now())
	if missing := w.Missing(t); len(missing) > 0 {
		t.Fatalf("%d acknowledged commits are lost, the first of which is %+v", len(missing), missing[0])
	}
}

// SQL runs statements through the web application until they succeed, and returns the first column of the last one's rows.
func (c *ReplicatedCluster) SQL(t *testing.T, sql string) (out string) {
	t.Helper()
	try := 0
	Await(t, sql, 2*time.Minute, func() (err error) {
		try++
		n := c.Nodes[try%len(c.Nodes)]
		if !n.Running() {
			return fmt.Errorf("node %s is not running", n.Name)
		}
		out, err = Get(n, Host(ReplicatedProject), "/sql?q="+url.QueryEscape(sql))
		return err
	})
	return strings.TrimSpace(out)
}
