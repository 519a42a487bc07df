package haproxy

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"
)

// The recordings contain the answers of real processes to stateCommands().
func TestParseRuntimeOfEachVersion(t *testing.T) {
	for _, version := range []string{"2.2", "2.4", "2.6", "2.8", "3.0", "3.2", "3.4"} {
		t.Run(version, func(t *testing.T) {
			answers, err := splitAnswers(string(fixture(t, "runtime/haproxy-"+version+".txt")), 3)
			if err != nil {
				t.Fatal(err)
			}
			runtime, err := parseRuntime(answers)
			if err != nil {
				t.Fatal(err)
			}
			if runtime.PID == 0 || runtime.Uptime == 0 || !strings.HasPrefix(runtime.Version, version+".") {
				t.Errorf("process: %d, %v, %q", runtime.PID, runtime.Uptime, runtime.Version)
			}
			want := []ServerState{
				{Slot: "cp1", ID: 1, Address: addr("127.0.0.1"), Port: 7001, Admin: Ready, Status: "UP", Check: "L4OK"},
				{Slot: "cp2", ID: 2, Address: addr("127.0.0.1"), Port: 7002, Admin: Ready, Status: "DOWN", Check: "L4CON"},
				{Slot: "cp3", ID: 3, Address: addr("127.0.0.1"), Port: 7001, Admin: Drain, Status: "DRAIN", Check: "L4OK"},
				{Slot: "slot4", ID: 4, Address: addr("127.0.0.1"), Port: 1, Admin: Maint, Status: "MAINT"},
				{Slot: "slot5", ID: 5, Address: addr("fd00:10::2"), Port: 6443, Admin: Maint, Status: "MAINT"},
			}
			got := runtime.Backend(KubeAPIBackend)
			if len(got) != len(want) || len(runtime.Servers) != len(want)+1 {
				t.Fatalf("servers: %+v", runtime.Servers)
			}
			for i, w := range want {
				w.Backend = KubeAPIBackend
				w.CheckText, w.Sessions, w.LastSession = got[i].CheckText, got[i].Sessions, got[i].LastSession
				w.LastChange = got[i].LastChange
				if got[i] != w {
					t.Errorf("got  %+v\nwant %+v", got[i], w)
				}
			}
			if text := got[1].CheckText; !strings.HasPrefix(text, "L4CON: ") || !strings.Contains(text, "Connection refused") {
				t.Errorf("check of cp2: %q", text)
			}
			if !got[0].Up() || got[1].Up() || got[2].Up() || got[3].Up() {
				t.Error("only cp1 should be up")
			}
			if !got[0].Checked() || got[1].Checked() || !got[2].Checked() || got[3].Checked() {
				t.Error("only cp1 and cp3 should have passed their checks")
			}
		})
	}
}

func TestParseRuntimeReadsSessions(t *testing.T) {
	answers, err := splitAnswers(string(fixture(t, "runtime/haproxy-2.6.txt")), 3)
	if err != nil {
		t.Fatal(err)
	}
	runtime, err := parseRuntime(answers)
	if err != nil {
		t.Fatal(err)
	}
	if state, ok := runtime.find(Line{Backend: KubeAPIBackend, Slot: "cp1"}); !ok || state.Sessions != 2 || state.LastSession != time.Second {
		t.Errorf("sessions of cp1: %+v", state)
	}
	if state, ok := runtime.find(Line{Backend: KubeAPIBackend, Slot: "cp2"}); !ok || state.Sessions != 0 || state.LastSession >= 0 {
		t.Errorf("sessions of cp2: %+v", state)
	}
}

func TestUpAndChecked(t *testing.T) {
	for _, c := range []struct {
		admin         AdminState
		status, check string
		up, checked   bool
	}{
		{Ready, "UP", "L7OK", true, true},
		{Ready, "UP", "INI", true, false},
		{Ready, "UP 1/3", "L7STS", true, false},
		{Ready, "no check", "", true, false},
		{Ready, "DOWN", "L7STS", false, false},
		{Ready, "DOWN 1/2", "L6OK", false, false},
		{Drain, "DRAIN", "L6OK", false, true},
		{Drain, "DRAIN 1/2", "L6OK", false, false}, // a result from before the slot was reused
		{Drain, "DRAIN", "", false, false},
		{Drain, "DOWN", "L4TOUT", false, false},
		{Maint, "MAINT", "L7OK", false, false},
	} {
		s := ServerState{Admin: c.admin, Status: c.status, Check: c.check}
		if s.Up() != c.up || s.Checked() != c.checked {
			t.Errorf("%+v: up %v, checked %v", s, s.Up(), s.Checked())
		}
	}
}

func TestParseFindsColumnsByName(t *testing.T) {
	servers, err := parseServersState("1\n# srv_new be_name srv_port srv_id srv_admin_state srv_name srv_addr\n" +
		"x b 6443 2 9 two -\nx b 6443 1 4 one ::ffff:10.0.0.1\n")
	if err != nil {
		t.Fatal(err)
	}
	if err := parseStat("# status,svname,pxname,last_chk,check_code,scur,check_status,lastsess,lastchg\n"+
		"UP,one,b,\"OK, \"\"quoted\"\"\",200,3,* L7OK,4,20\nUP,x,y,,,nonsense,,\n", servers); err != nil {
		t.Fatal(err)
	}
	want := []ServerState{
		{Backend: "b", Slot: "one", ID: 1, Address: addr("10.0.0.1"), Port: 6443, Admin: Ready, Status: "UP", Check: "L7OK",
			CheckText: `L7OK 200: OK, "quoted"`, Sessions: 3, LastSession: 4 * time.Second, LastChange: 20 * time.Second},
		{Backend: "b", Slot: "two", ID: 2, Port: 6443, Admin: Maint},
	}
	for i := range want {
		if servers[i] != want[i] {
			t.Errorf("got  %+v\nwant %+v", servers[i], want[i])
		}
	}
}

func TestParseRejectsInvalidAnswers(t *testing.T) {
	const state = "1\n# be_id be_name srv_id srv_name srv_addr srv_admin_state srv_port\n"
	for name, err := range map[string]error{
		"info": second(parseInfo("Permission denied")), "no uptime": second(parseInfo("Pid: 3")),
		"state, no header":      second(parseServersState("Permission denied")),
		"state, missing column": second(parseServersState("1\n# be_id be_name\n")),
		"state, missing field":  second(parseServersState(state + "3 b 1 cp1 10.0.0.1 0\n")),
		"state, id":             second(parseServersState(state + "3 b one cp1 10.0.0.1 0 1\n")),
		"state, port":           second(parseServersState(state + "3 b 1 cp1 10.0.0.1 0 one\n")),
		"state, admin state":    second(parseServersState(state + "3 b 1 cp1 10.0.0.1 ready 1\n")),
		"state, line before":    second(parseServersState("1\n3 b 1 cp1 10.0.0.1 0 1\n" + state)),
		"stat, no header":       parseStat("Permission denied", nil),
		"stat, missing column":  parseStat("# pxname,svname\n", nil),
		"stat, quotes":          parseStat("# pxname,svname,scur,status,check_status,check_code,lastsess,last_chk,lastchg\na,\"b\n", nil),
		"stat, last session": parseStat("# pxname,svname,scur,status,check_status,check_code,lastsess,last_chk,lastchg\na,b,0,UP,,,new,\n",
			[]ServerState{{Backend: "a", Slot: "b"}}),
		"answers, one too few":   second(splitAnswers(prompt+"one"+prompt, 2)),
		"answers, incomplete":    second(splitAnswers(prompt+"one"+prompt+"tw", 2)),
		"answers, nothing":       second(splitAnswers("", 2)),
		"answers, more than one": second(splitAnswers(prompt+"one"+prompt+"two"+prompt, 1)),
	} {
		if err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func second[T any](_ T, err error) error { return err }

func FuzzParseRuntime(f *testing.F) {
	for _, version := range []string{"2.2", "2.6", "3.4"} {
		answers, err := splitAnswers(string(fixture(f, "runtime/haproxy-"+version+".txt")), 3)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(answers[0], answers[1], answers[2])
	}
	f.Fuzz(func(t *testing.T, info, state, stat string) {
		runtime, err := parseRuntime([]string{info, state, stat})
		if err != nil {
			return
		}
		for _, s := range runtime.Servers {
			if s.Slot == "" || s.Backend == "" {
				t.Errorf("a server without a name: %+v", s)
			}
		}
	})
}

func TestRuntimeSocketTimesOut(t *testing.T) {
	t.Chdir(t.TempDir()) // the absolute path can be too long for a socket
	listener, err := net.Listen("unix", "s")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	socket := &runtimeSocket{machine: &localMachine{}, path: "s", timeout: 500 * time.Millisecond}
	if _, err := socket.exchange(t.Context(), "show info"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
}

func TestRuntimeCommandsCannotContainSeparators(t *testing.T) {
	for _, command := range []string{"show info; show stat", "show info\nshow stat"} {
		if _, err := new(runtimeSocket).exchange(t.Context(), command); err == nil || !strings.Contains(err.Error(), "separator") {
			t.Errorf("%q: %v", command, err)
		}
	}
}

func TestStuck(t *testing.T) {
	for name, c := range map[string]struct {
		server ServerState
		other  string
		want   int
	}{
		"down for a while":   {ServerState{Status: "DOWN", LastChange: time.Minute, Sessions: 2}, "UP", 1},
		"just went down":     {ServerState{Status: "DOWN", LastChange: time.Second, Sessions: 2}, "UP", 0},
		"coming back":        {ServerState{Status: "DOWN 1/2", LastChange: time.Minute, Sessions: 2}, "UP", 0},
		"drained":            {ServerState{Status: "DRAIN", LastChange: time.Minute, Sessions: 2}, "UP", 0},
		"no connections":     {ServerState{Status: "DOWN", LastChange: time.Minute}, "UP", 0},
		"no other one is up": {ServerState{Status: "DOWN", LastChange: time.Minute, Sessions: 2}, "DOWN", 0},
	} {
		c.server.Backend = KubeAPIBackend
		runtime := Runtime{Servers: []ServerState{c.server, {Backend: KubeAPIBackend, Admin: Ready, Status: c.other}}}
		if got := runtime.Stuck(); len(got) != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
