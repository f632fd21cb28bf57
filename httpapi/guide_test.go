package httpapi_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/monitor"
)

// The operations guide lists exactly the metrics that exist. An alert rule with a wrong metric name would never fire.
func TestTheGuideNamesEveryMetric(t *testing.T) {
	guide, err := os.ReadFile("../docs/operations/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	m := monitor.NewNodeMetrics()
	m.Sync(time.Millisecond)
	l := mirrored()
	l.status.Mirror.LastError = &api.MirrorError{Error: *errs.New(errs.DiskFull, "no room")}
	g := monitored(t, l, measures(nil), func(d *httpapi.Deps) {
		d.Metrics = m
		d.Ingress = func() monitor.IngressStats { return monitor.IngressStats{} }
		d.Raft = func() monitor.RaftStats { return monitor.RaftStats{} }
	})
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.MirrorReport{}, fsm.ClusterLevel{Level: fsm.Level5}, fsm.CertificateSet{Name: "shop.example.org", Issued: fsm.Issued{
		Chain: []byte("PEM"), Key: fsm.Sealed{Key: "key-1", Box: []byte("box")}, Hosts: []string{"shop.example.org"}, NotBefore: 1, NotAfter: fsm.Now()}})
	g.scrape(t, 0)
	g.bring(t, deploySite(t, c, "hello", "one").ID)
	g.scrape(t, 0)
	m.ProjectRequest("hello", 200, time.Millisecond)
	families := g.scrape(t, 0)
	optional := []string{"kontiki_project_ill", "kontiki_service_replica", "kontiki_container_restarts_total"} // no project is unhealthy, and none runs in a container
	optional = append(optional, "kontiki_job_failed", "kontiki_job_running", "kontiki_job_last_success_timestamp_seconds")
	optional = append(optional, "kontiki_volume_snapshot_timestamp_seconds", "kontiki_volume_replicated_snapshot_timestamp_seconds")
	optional = append(optional, "kontiki_database_writable", "kontiki_database_protected", "kontiki_database_replay_lag_bytes", "kontiki_database_primary",
		"kontiki_database_eligible_members", "kontiki_database_epoch")
	named := regexp.MustCompile(`kontiki_[a-z_]+`).FindAllString(string(guide), -1)
	for _, name := range named {
		if families[name] == nil && !slices.Contains(optional, name) {
			t.Errorf("the guide names %s, which does not exist", name)
		}
	}
	for name := range families {
		documented := slices.Contains(named, name) || strings.HasPrefix(name, "kontiki_ingress_") || name == "kontiki_build_info"
		if strings.HasPrefix(name, "kontiki_") && !documented {
			t.Errorf("the guide does not name %s", name)
		}
	}
}
