package kubernetes_test

import (
	"fmt"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/authority"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const sentinelAddress = "sessions-holdfast:26379"

// P1, P8: the procedures in the guide work as written, while an application in the cluster writes
// sessions. No procedure loses an acknowledged write or needs a RAFT command.
func TestGuide(t *testing.T) {
	cluster := startCluster(t)
	if cluster == nil {
		return
	}
	for name, scenario := range map[string]func(*release){
		"scaling": testScaling, "passwords": testPasswords, "disasters": testDisasters, "shards": testShards,
		"service": testPlainClient,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scenario(newRelease(t, cluster))
		})
	}
}

// A client without Sentinel support writes through the Service, whichever pod it reaches.
func testPlainClient(r *release) {
	r.install()
	app := r.startApplication("sessions-holdfast:6379", "password", `{name: PLAIN, value: "1"}`)
	app.awaitWrites()

	for _, failure := range app.verify().Errors {
		if strings.Contains(failure, "READONLY") { // an election on a busy machine may cause others
			r.t.Fatalf("a pod rejected a write: %s", failure)
		}
	}

	r.run(r.section("Log a user out", 2)[0].text) // fails unless the logout is certain
}

// The cluster grows, shrinks, grows onto its old volumes and is rolled back, all without restarting
// the first three pods. It then survives the loss of a volume and a rolling upgrade.
func testScaling(r *release) {
	r.install()
	app := r.startApplication(sentinelAddress, "password")
	app.awaitWrites()
	app.awaitReply("FLUSHALL", "NOPERM")
	pods := r.podIDs()
	resize := func(n int) {
		r.t.Helper()
		r.awaitVoters(n)
		app.awaitWrites()
	}
	r.follow(r.section("Scale", 1)...)
	r.upgrade()
	resize(5)
	r.edit("replicas: 3")
	r.upgrade()
	resize(3)
	r.run("helm rollback sessions --wait")
	resize(5)
	if r.podIDs() != pods {
		r.t.Error("scaling restarted a pod")
	}

	checkShrinkingIsRefused(r)
	r.upgrade()
	resize(3)

	volume := "kubectl get pvc data-sessions-holdfast-1 --output jsonpath={.spec.volumeName}"
	old := r.run(volume)
	r.follow(r.section("Replace a volume", 2)[0])
	resize(3)
	if r.run(volume) == old {
		r.t.Error("the volume was not replaced")
	}

	r.follow(r.section("Upgrade or change settings", 2)...)
	resize(3)
	app.awaitReply("INFO memory", "maxmemory:1073741824")
	if images := r.run("kubectl get pods --output jsonpath={..spec.containers..image}"); strings.Count(images, ":"+r.run("echo $NEXT_TAG")) != 3 {
		r.t.Errorf("the images are %s", images)
	}
	app.verify()
}

// checkShrinkingIsRefused checks that a release cannot shrink from five pods to three while two of
// those three are down. A scheduling gate keeps their replacements pending.
func checkShrinkingIsRefused(r *release) {
	r.t.Helper()
	const patch = `kubectl patch statefulset sessions-holdfast --type merge --patch `
	r.run(patch + `'spec: {updateStrategy: {type: OnDelete, rollingUpdate: null}, template: {spec: {schedulingGates: [{name: test}]}}}'
		kubectl delete pods sessions-holdfast-{1,2}`)
	_, err := r.try(r.upgradeCommand().text)
	if err == nil || !strings.Contains(err.Error(), "refusing to remove nodes") {
		r.t.Fatalf("shrinking without a majority: %v, want a refusal", err)
	}
	if n := r.run("kubectl get statefulset sessions-holdfast --output jsonpath={.spec.replicas}"); n != "5" {
		r.t.Fatalf("the refused upgrade left %s replicas", n)
	}

	// The rolling update may delete a pod before this command does.
	r.run(patch + `'spec: {updateStrategy: {type: RollingUpdate}, template: {spec: {schedulingGates: null}}}'
		kubectl delete pods --ignore-not-found sessions-holdfast-{1,2}`)
	r.awaitVoters(5)
}

// Changing the application's password causes no error, and revokes the old password. The
// administrator's password changes along with it. Overwriting a password takes effect too.
func testPasswords(r *release) {
	r.install()
	before := r.startApplication(sentinelAddress, "password")
	before.awaitWrites()
	steps := r.section("Change a password", 3)
	r.follow(steps[:2]...)
	r.run(strings.Replace(steps[0].text, "sessions-app", "sessions-admin", 1))
	r.edit("auth: {passwordKeys: [password, password-2]}")
	r.upgrade()

	after := r.startApplication(sentinelAddress, "password-2")
	after.awaitWrites()
	errs := before.verify().Errors
	r.follow(steps[2])
	r.edit("auth: {passwordKeys: [password-2]}")
	r.upgrade()
	after.awaitWrites()
	if errs = append(errs, after.verify().Errors...); len(errs) > 0 {
		r.t.Errorf("the application saw %d errors", len(errs))
	}
	r.awaitVoters(3)
	after.awaitReply("AUTH app "+r.secret("sessions-app", "password"), "WRONGPASS")
	after.awaitReply("AUTH admin "+r.secret("sessions-admin", "password"), "WRONGPASS")

	overwritten := r.secret("sessions-app", "password-2")
	r.follow(steps[0])
	r.run("kubectl rollout restart" + harness.Between(r.t, harness.ReadRepoFile(r.t, guidePath), "`kubectl rollout restart", "`"))
	r.run("kubectl rollout status statefulset sessions-holdfast --timeout 15m")
	after.awaitReply("AUTH app "+overwritten, "WRONGPASS")
	r.startApplication(sentinelAddress, "password-2").awaitWrites()
}

// A release with TLS and backups is restored after losing all volumes, and recovered after losing
// two of three.
func testDisasters(r *release) {
	enableTLS(r)
	enableBackups(r)
	r.install()
	app := r.startApplication("sessions-holdfast."+r.namespace+".svc.cluster.local:26379", "password", "{name: SSL_CERT_FILE, value: /tls/ca.crt}")
	app.awaitWrites()
	app.verify()
	stopped := r.awaitVoters(3).At
	app.awaitReply("SET marker 1", "OK") // makes the next backup newer than the last session
	r.awaitStatus("the sessions are backed up", func(c *status.Cluster) bool {
		for i := range c.Nodes {
			if b := c.Nodes[i].Health.Backup; b != nil && b.Restorable >= stopped {
				return true
			}
		}
		return false
	})
	r.follow(r.section("Restore from a backup", 3)...)
	r.upgrade()
	r.awaitVoters(3)
	app.verify()

	r.run("kubectl delete pvc/data-sessions-holdfast-{0,1} pod/sessions-holdfast-{0,1}")
	r.follow(r.section("Replace a volume", 2)[1])
	r.upgrade()
	var preview string
	r.await("recover reports what would be lost", func() (err error) {
		preview, _ = r.try("kubectl logs --tail=-1 -l app.kubernetes.io/component=maintenance")
		return testkit.Check(strings.Contains(preview, "--accept-loss="), "the log is %s", preview)
	})
	id := strings.Fields(harness.Between(r.t, preview+"\n", "--accept-loss=", "\n"))[0]
	r.edit("maintenance: {args: [recover, /etc/holdfast/holdfast.conf, --accept-loss=" + id + "]}")
	r.upgrade()
	r.run(fmt.Sprint("kubectl wait --for condition=Complete jobs --all --timeout ", timeout))
	r.run("kubectl delete pvc --ignore-not-found data-sessions-holdfast-{0,1}")
	r.edit("maintenance: null")
	r.upgrade()
	r.awaitVoters(3)
	app.verify()

	r.edit("replicas: 5") // the hook must connect with TLS
	r.upgrade()
	r.awaitVoters(5)
}

// enableTLS creates a certificate for the names that the guide specifies.
func enableTLS(r *release) {
	r.t.Helper()
	steps, ca := r.section("Enable TLS", 2), authority.New(r.t)
	cert, key := ca.Issue(r.t, authority.CertSpec{Names: strings.Fields(steps[1].text)})
	for name, text := range map[string][]byte{"tls.crt": cert, "tls.key": key, "ca.crt": ca.PEM} {
		r.write("tls/"+name, string(text))
	}
	r.run("kubectl create secret generic sessions-tls --from-file tls")
	r.follow(steps[0])
}

// enableBackups starts an S3 server and writes key.txt.
func enableBackups(r *release) {
	r.t.Helper()
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		r.t.Fatal(err)
	}
	r.write("key.txt", identity.String())
	r.startPod("bucket", "bucket")
	r.run("kubectl create secret generic sessions-s3 --from-literal=AWS_{ACCESS_KEY_ID,SECRET_ACCESS_KEY}=test")
	address := r.run("kubectl get pod bucket --output jsonpath={.status.podIP}")
	r.edit(fmt.Sprintf("backup: {url: 'http://%s:8080/backups/sessions', recipient: %s, existingSecret: sessions-s3}", address, identity.Recipient()))
}

// Two shards serve a Redis Cluster client, and find each other again after all pods have been
// replaced. A shard cannot be dropped while it has a StatefulSet.
func testShards(r *release) {
	steps, install := r.section("Deploy several shards", 2), r.section("Install", 4)
	r.follow(install[0], install[1], steps[0])
	r.follow(install[2], steps[1])
	app := r.startApplication("sessions-holdfast:6379", "password")
	app.awaitWrites()
	r.run("kubectl delete pods -l app.kubernetes.io/component=node")
	app.awaitWrites()
	r.await("the deployment is healthy", func() error {
		_, err := r.try("kubectl exec sessions-holdfast-s1-0 -- /holdfast shard status")
		return err
	})
	app.verify()

	r.edit("shards: 1")
	if _, err := r.try(r.upgradeCommand().text); err == nil || !strings.Contains(err.Error(), "first drain it") {
		r.t.Fatalf("dropping a shard: %v, want a refusal", err)
	}
	r.run(`kubectl exec sessions-holdfast-0 -- /holdfast shard remove sessions-holdfast-s1-0.sessions-holdfast-headless.` + r.namespace + `.svc.cluster.local:6379
		kubectl delete statefulset sessions-holdfast-s1
		kubectl delete pvc -l holdfast/shard=1`)
	r.upgrade()
	app.verify()
}
