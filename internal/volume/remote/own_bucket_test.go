package remote

import (
	"net/url"
	"strconv"
	"testing"

	"kontiki/fsm"
)

func TestTheProjectThatServesTheBucketIsNotUploaded(t *testing.T) {
	c := newCluster(t)
	endpoint, err := url.Parse(c.State().S3Endpoint())
	must(t, err)
	port, err := strconv.Atoi(endpoint.Port())
	must(t, err)
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Network.Ports = []fsm.Volume{{Name: "data", Path: "/data"}}, []fsm.PublishedPort{{Port: port, Target: 9000, Protocol: "tcp"}}
	spec.Network.Private = true
	c.DeployImage(t, "store", "n1", spec)
	for _, project := range []string{"store", "db"} {
		c.snapshot(project, project)
		must(t, c.sync(project))
	}
	c.want("store", 3)
	c.want("db", 3, 1)
}
