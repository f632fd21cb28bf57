package fsm

import "pgregory.net/rapid"

// atLevel returns a command body of a kind that the cluster's level has.
func (w *hostile) atLevel() Body {
	b := rapid.SampledFrom([]func() Body{w.body, w.configured, w.certificates, w.people, w.backups, w.volumes, w.operations}).Draw(w.T, "area")()
	if handlers[b.Kind()].level > w.f.Level() {
		return w.body()
	}
	return b
}

// configured creates or advances a deployment that uses the settings of levels 3 to 5.
func (w *hostile) configured() Body {
	if report, ok := w.progress().(StepReport); ok && report.Artifact != nil && report.Artifact.Image != nil {
		report.Artifact.Image.Declares = w.declares()
		report.Artifact.Image.Platforms = rapid.SampledFrom([][]string{nil, {"linux/amd64"}}).Draw(w.T, "platforms")
		return report
	}
	b := w.creation().(DeploymentCreate)
	b.Spec.Container.ImageVolumes = rapid.SampledFrom([]ImageVolumes{"", ImageVolumesKeep, ImageVolumesFresh}).Draw(w.T, "image volumes")
	b.Spec.Container.Runtime = rapid.SampledFrom([]Runtime{{}, {User: "1000", ReadOnly: true, Tmpfs: []string{"/tmp"}}}).Draw(w.T, "runtime")
	b.Spec.Edge = rapid.SampledFrom([]Edge{{}, {HTTPS: HTTPSOnly}, {Access: Access{Users: map[string]string{"team": someHash}}},
		{Access: Access{Networks: []string{"10.0.0.0/8"}}}}).Draw(w.T, "edge")
	return b
}

func (w *hostile) declares() *Declares {
	return Declared(rapid.SampledFrom([][]string{nil, {"/data"}, {"/data/18"}, {"/data", "/cache"}}).Draw(w.T, "declared volumes"))
}

// backups schedules, orders, reports and forgets backups.
func (w *hostile) backups() Body {
	id, attempt := nth(rapid.IntRange(1, 3).Draw(w.T, "backup")), uint64(0)
	if b := w.f.State().OpenBackup(); b != nil {
		id, attempt = b.ID, b.Attempt
	}
	settings := SettingsPut{From: w.f.State().Cluster().ModifyIndex, Settings: w.f.State().Settings()}
	settings.Settings.BackupSettings = BackupSettings{BackupEvery: 3_600_000, BackupTo: "/backups", BackupRecipients: []string{recipient}}
	now := Time(1_000_000_000 + w.n*1000)
	return rapid.SampledFrom([]Body{
		settings, BackupAsk{ID: id, At: now}, BackupForget{ID: id}, BackupDisown{}, BackupMade{},
		BackupOrder{ID: id, At: now, Node: someNodes.Draw(w.T, "node"), Attempt: attempt + 1, Remove: rapid.IntRange(0, 4).Draw(w.T, "remove") == 0},
		BackupProgress{ID: id, Attempt: attempt, Size: 5},
		BackupReport{ID: id, Attempt: attempt, At: now, Size: 7, Digest: digest("a")},
		BackupReport{ID: id, Attempt: attempt, At: now, Message: "the disk is full"},
	}).Draw(w.T, "backups")
}

// volumes restores volumes, including an image's, whose name is valid only from level 8.
func (w *hostile) volumes() Body {
	project, node := someProjects.Draw(w.T, "project"), someNodes.Draw(w.T, "node")
	kept := KeptVolumes{Digest: digest("a"), Size: 1, Names: []string{rapid.SampledFrom([]string{"data", "image.data"}).Draw(w.T, "volume")}, From: "old", Holder: node}
	return rapid.SampledFrom([]Body{
		VolumesKeep{Project: project, Kept: []KeptVolumes{kept}}, VolumesKeep{Project: project},
		VolumesClaim{Project: project, Node: node, Fresh: rapid.Bool().Draw(w.T, "fresh")}, VolumesBack{Project: project, Node: node},
		ImageDescribe{ID: w.anyID(), Declares: *w.declares()},
	}).Draw(w.T, "volumes")
}

// operations returns the commands of levels 2 to 7 that no other generator covers.
func (w *hostile) operations() Body {
	project, node := someProjects.Draw(w.T, "project"), someNodes.Draw(w.T, "node")
	current, next := secret("first"), secret(rapid.SampledFrom([]string{"second", "third"}).Draw(w.T, "authority"))
	if a := w.f.State().Authority(); a != nil {
		current = a.Fingerprint
	}
	w.created++
	return rapid.SampledFrom([]Body{
		ClusterTiming{Step: rapid.IntRange(0, TimingSteps).Draw(w.T, "step")},
		ProjectMaintenance{Project: project, Maintenance: &Maintenance{Pass: hashed("pass"), RetryAfter: 60_000}}, ProjectMaintenance{Project: project},
		DeploymentRollback{ID: nth(w.created), Project: project, Variables: true},
		HostRightGrant{Project: project, Right: "privileged"}, HostRightRevoke{Project: project, Right: "privileged"},
		TaskReport{Deployment: w.anyID(), Node: node, Done: rapid.IntRange(-1, 2).Draw(w.T, "done"), Running: rapid.Bool().Draw(w.T, "running")},
		AccessRefused{Route: "DELETE /api/projects/:project", Project: project, Role: "operator"},
		TokensUsed{Uses: []TokenUse{{ID: "t1", At: Time(1_000_000_000 + w.n*1000)}}}, ChannelDelete{Name: "ops"},
		CredentialAllow{Name: "git", Projects: []string{project}},
		NodeMove{ID: node, Incarnation: "data of " + node, ClusterAddr: "10.0.0.9:7401"},
		AuthorityAdd{After: current, Fingerprint: next, Cert: []byte("pem"), Key: box("authority"), AtOnce: rapid.Bool().Draw(w.T, "at once")},
		AuthorityAlone{Fingerprint: current},
		NodeCertified{ID: node, Certificate: NodeCertificate{Authority: current, From: 1, Until: 2, Latest: current, LatestFrom: 1, LatestUntil: 2}},
	}).Draw(w.T, "operations")
}
