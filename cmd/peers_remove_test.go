package cmd

import (
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestARemovalNamesTheKeptVolumesThatAreLost(t *testing.T) {
	kept := []fsm.KeptData{{Project: "shop", Names: []string{"data", "uploads"}, From: "old1", Size: 3 << 20}}
	k := &fakeCluster{t: t, removal: api.PeerRemoval{Node: "n3", State: fsm.NodeReady, Kept: kept}}
	const ask, remove = "GET /api/cluster/peers/n3/removal", "DELETE /api/cluster/peers/n3"
	k.run(cli.ExitFailed, "peers remove n3 --yes", `project "shop"`, "kontiki peers remove n3 --discard-kept-volumes")
	k.wantAsked(ask)
	k.run(cli.ExitOK, "peers remove n3 --yes --discard-kept-volumes", "discard the unrestored backup of project shop's volumes (originally on node old1): data, uploads, 3.0 MiB", "removed node n3")
	k.wantAsked(ask, remove+"?discard_kept_volumes=true", "GET /api/cluster/peers")
	k.run(cli.ExitOK, "peers remove n3 --yes --discard-kept-volumes --json", `"discarded":[{"project":"shop"`)
	k.asked = nil
	k.refused = errs.New(errs.UnknownField, "there is no parameter %q", "discard_kept_volumes")
	k.run(cli.ExitFailed, "peers remove n3 --yes --discard-kept-volumes", "does not support the request, and nothing was changed")
	k.asked, k.refused = nil, nil
	k.removal.State = fsm.NodeLost
	k.run(cli.ExitOK, "peers remove n3 --yes", "discard the unrestored backup of project shop's volumes", "removed node n3")
	k.wantAsked(ask, remove, "GET /api/cluster/peers")
}

func TestRemovalNamesTheSnapshotsAtRisk(t *testing.T) {
	k := &fakeCluster{t: t, removal: api.PeerRemoval{Node: "n3", State: fsm.NodeReady, Snapshots: []fsm.ProjectSnapshots{{Project: "shop", Numbers: []uint64{4, 7}}}}}
	k.run(cli.ExitOK, "peers remove n3 --yes", "snapshots of project shop: 4, 7; they are lost if it fails")
	k.removal.State = fsm.NodeAway
	k.run(cli.ExitOK, "peers remove n3 --yes", "snapshots of project shop: 4, 7; they will be lost", "cannot be checked for data outside volumes", "removed node n3")
	k.run(cli.ExitOK, "peers remove n3 --yes --json", `"snapshots":[{"project":"shop","numbers":[4,7]}]`)
}

func TestANodeIsNotRemovedWithoutItsPlan(t *testing.T) {
	const ask = "GET /api/cluster/peers/n3/removal"
	k := &fakeCluster{t: t, noPlan: errs.New(errs.Internal, "the plan failed")}
	k.run(cli.ExitFailed, "peers remove n3 --yes", "the plan failed")
	k.wantAsked(ask)
	k.noPlan = errs.New(errs.NotFound, "an earlier version has no such route")
	k.run(cli.ExitOK, "peers remove n3 --yes", "removed node n3")
}
