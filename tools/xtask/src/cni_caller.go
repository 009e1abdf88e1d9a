// Calls the CNI network "weave" through libcni, as CRI-O does.
//
// usage: cni-caller add|check|del CONTAINER, cni-caller gc [VALID-CONTAINER…], or cni-caller status
//
// A container is the name of a namespace of `ip netns`.
package main

import (
	"context"
	"log"
	"os"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"
)

func call(command string, containers []string) error {
	network, err := libcni.LoadNetworkConf("/etc/cni/net.d", "weave")
	if err != nil {
		return err
	}
	cni, background := libcni.NewCNIConfig([]string{"/opt/cni/bin"}, nil), context.Background()
	switch command {
	case "status":
		return cni.GetStatusNetworkList(background, network)
	case "gc":
		valid := &libcni.GCArgs{}
		for _, name := range containers {
			valid.ValidAttachments = append(valid.ValidAttachments, types.GCAttachment{ContainerID: name, IfName: "eth0"})
		}
		return cni.GCNetworkList(background, network, valid)
	}
	container := &libcni.RuntimeConf{ContainerID: containers[0], NetNS: "/run/netns/" + containers[0], IfName: "eth0"}
	switch command {
	case "add":
		_, err = cni.AddNetworkList(background, network, container)
		return err
	case "check":
		return cni.CheckNetworkList(background, network, container)
	default:
		return cni.DelNetworkList(background, network, container)
	}
}

func main() {
	if err := call(os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}
