"""Test driver for Valkey GLIDE, which lacks Sentinel support. SENTINELS holds one data address."""

import pathlib
import sys

HERE = pathlib.Path(__file__).parent
sys.path[:0] = [str(HERE / "target"), str(HERE.parent / "python")]

from glide_sync import GlideClient, GlideClientConfiguration, NodeAddress, NodeDiscoveryMode

import driver

client = GlideClient.create(
    GlideClientConfiguration(
        [NodeAddress(*driver.SENTINELS[0])],
        node_discovery_mode=NodeDiscoveryMode.STATIC,
        request_timeout=3000,
    )
)

driver.run(
    increment=lambda: client.incr(driver.KEY),
    read=lambda: client.get(driver.KEY),
    read_replica=lambda: client.get(driver.KEY),
)
