package monitor

import "kontiki/fsm"

// volumes exports the times of the newest snapshots of the volumes that live deployments use.
func (x *collector) volumes(e emitter, state *fsm.State) {
	for p := range state.Projects("") {
		if len(p.Volumes) == 0 {
			continue
		}
		for _, r := range state.ExpectedVolumes(p) {
			labels := []label{{"project", p.Name}, {"volume", r.Name}, {"node", r.Node}}
			e.send("kontiki_volume_snapshot_timestamp_seconds", snapshotTime(state, state.LatestSnapshot(p.Name, r.Name, r.Node)), labels...)
			e.send("kontiki_volume_replicated_snapshot_timestamp_seconds", snapshotTime(state, state.LatestReplicatedSnapshot(p.Name, r.Name, r.Node)), labels...)
		}
	}
}

func snapshotTime(state *fsm.State, v *fsm.VolumeSnapshot) float64 {
	if v == nil || !state.HasCopy(v) {
		return 0
	}
	return float64(v.Instant()) / 1000
}
