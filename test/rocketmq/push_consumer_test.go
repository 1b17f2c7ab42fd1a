package rocketmq

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// startPushConsumer runs RocketMQ's own client on queue. Its output goes to the file log.
func (s *Server) startPushConsumer(t *testing.T, queue, log, tags string) (stop func()) {
	topic, group, _ := strings.Cut(queue, "/")
	out, err := os.Create(log)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	cmd := exec.Command("java", "-XX:TieredStopAtLevel=1", "-Duser.home="+s.dir, "-cp", filepath.Join(s.jars, "*"), "testdata/PushConsumer.java", s.nameAddr, tags, topic, group)
	cmd.Stdout = out
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		_ = in.Close()
		_ = cmd.Wait() // its output shows a failure
	})
	t.Cleanup(stop)
	return stop
}

func TestReplay_refuses_a_group_with_a_push_consumer(t *testing.T) {
	program := testenv.Command(t)
	s := newTestEnv(t, Start(t))
	dir := t.TempDir()
	command := func(line string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), program, strings.Fields(line)...)
		cmd.Dir = dir
		cmd.Env = []string{"HOLDFAST_BROKER=" + s.server.URL()}
		return cmd
	}
	reason := "uses a push consumer"
	wantRefusal := func(line string) {
		t.Helper()
		if out, err := command(line).CombinedOutput(); err == nil || !strings.Contains(string(out), reason) {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	queue := s.newQueue(t)
	for range 2 {
		s.publish(t, queue, &broker.Message{Body: []byte("order")})
	}
	log := filepath.Join(dir, "service.log")
	stop := s.server.startPushConsumer(t, queue, log, "*")
	b := s.open(t)
	defer closeBroker(t, b)
	awaitUnread(t, b, queue, true)
	awaitDepth(t, b, "%DLQ%g1", 2)
	s.cli(t, dir).Run(0, []string{"peek", queue}, "%DLQ%g1", "order")

	const replay = "replay T1/g1 --from %DLQ%g1 --yes"
	wantRefusal(replay)
	if out, err := command(replay + " --limit 1 --to-queue T1").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	testenv.Eventually(t, startTakes, "the advised replay reaches the service", func() bool {
		out, _ := os.ReadFile(log)
		return strings.Contains(string(out), "processed order")
	})
	stop()
	reason = "does not read Holdfast's copies" // until it commits in its retry topic, a stopped client does not show its kind
	wantRefusal(replay)

	const store = " --store sqlite:store.db"
	if err := os.WriteFile(filepath.Join(dir, "serve.yaml"), []byte("brokers: {default: {dead_letters: ['%DLQ%g1']}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	serve := command("serve --config serve.yaml --listen " + testenv.FreeAddress(t) + store)
	serve.Stderr = t.Output()
	if err := serve.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = serve.Wait() })
	testenv.Eventually(t, startTakes, "the store has a plan", func() bool { return command("plan new queue:T1/g1 --why fixed"+store).Run() == nil })
	if out, err := command("plan start 1 --yes" + store).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	wantRefusal("plan show 1 --watch" + store)

	consume(t, b, queue, 1)
	awaitUnread(t, b, queue, false)
}

func awaitUnread(t *testing.T, b broker.Broker, queue string, want bool) {
	t.Helper()
	sifter, _ := b.(broker.Sifter)
	testenv.Eventually(t, startTakes, "the driver knows the group's client", func() bool {
		d, err := sifter.Depth(t.Context(), queue)
		return err == nil && (d.Unread != "") == want
	})
}
