package forge

import (
	"net/http"
	"strings"
	"testing"

	"kontiki/fsm"
)

func FuzzPush(f *testing.F) {
	f.Add("X-GitHub-Event", "application/json", `{"ref":"refs/heads/main","after":"`+commit+`"}`)
	f.Add("X-Gitlab-Event", "application/json", `{"ref":"refs/heads/main","after":"`+strings.Repeat("0", 40)+`"}`)
	f.Add("X-Gitea-Event", "application/x-www-form-urlencoded", "payload=%7B%7D")
	f.Add("Accept", "application/json", `{"id":"1","eventType":"git.push","resource":{"refUpdates":[{"name":"refs/heads/main","newObjectId":"`+commit+`"}]}}`)
	f.Fuzz(func(t *testing.T, header, contentType, body string) {
		h := http.Header{"Content-Type": {contentType}}
		h.Set(header, "push")
		d := NewDelivery(h, []byte(body))
		if d.Verify("the webhook's secret") {
			t.Error("a delivery without the secret is verified")
		}
		push, ignored, err := d.Push(&fsm.Hook{Branches: []string{"main"}})
		if err == nil && ignored == "" && (push.Ref != "main" || !fsm.ValidCommit(push.Commit) || !fsm.Printable(push.Delivery)) {
			t.Errorf("accepted %+v", push)
		}
	})
}

func FuzzParsePipeline(f *testing.F) {
	f.Add(`{"sha":"` + commit + `","project_id":1,"head_pipeline":{"id":2,"sha":"../x","project_id":1}}`)
	f.Fuzz(func(t *testing.T, body string) {
		if p, _ := ParsePipeline([]byte(body), commit); p.ID != 0 && !fsm.ValidCommit(p.SHA) {
			t.Errorf("the SHA of %+v would be part of a URL", p)
		}
	})
}
