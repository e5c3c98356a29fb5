package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.SocketOption;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.util.HashMap;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;

class TransportTest {
    @Test
    @EnabledOnOs({OS.LINUX, OS.MAC})
    void theSystemKeepsAConnectionAlive() throws Exception {
        var transport = new Transport();
        try (var server = new ServerSocket(0, 1, InetAddress.getLoopbackAddress()); var selector = Selector.open()) {
            transport.open(Endpoint.parse("localhost"), (InetSocketAddress) server.getLocalSocketAddress(), null, 0);
            var channel = (SocketChannel) transport.register(selector, null).channel();
            var options = new HashMap<String, Object>();
            for (SocketOption<?> option : channel.supportedOptions()) {
                if (option.name().contains("KEEP")) {
                    options.put(option.name(), channel.getOption(option));
                }
            }
            assertEquals(Map.of("SO_KEEPALIVE", true, "TCP_KEEPIDLE", 5, "TCP_KEEPINTERVAL", 2, "TCP_KEEPCOUNT", 3),
                    options);
        } finally {
            transport.close(false);
        }
    }
}
