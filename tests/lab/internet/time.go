// An SNTP server (RFC 4330) with the time of this machine, whose clock it does not change.

package main

import (
	"encoding/binary"
	"net"
	"time"
)

const secondsFrom1900To1970 = 2208988800

// serveTime answers with a clock that has been slowdown times too slow since a moment.
func serveTime(address string, slowdown int, since time.Time) error {
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	for request := make([]byte, 48); ; {
		size, peer, err := socket.ReadFrom(request)
		if err != nil {
			return err
		}
		if size < len(request) {
			continue
		}
		now := since.Add(time.Since(since) / time.Duration(slowdown))
		stamp := uint64(now.Unix()+secondsFrom1900To1970)<<32 | uint64(now.Nanosecond())<<32/1e9
		// The client's version, the mode of a server, stratum 1, its interval, a precision of 1 µs.
		reply := append([]byte{request[0]&0x38 | 4, 1, request[2], 256 - 20}, make([]byte, 8)...)
		reply = binary.BigEndian.AppendUint64(append(reply, "LOCL"...), stamp)
		reply = append(reply, request[40:]...)
		reply = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(reply, stamp), stamp)
		// A client repeats its request if the reply is lost.
		_, _ = socket.WriteTo(reply, peer)
	}
}
