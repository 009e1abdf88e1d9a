<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>weave</short>
  <description>Control connections, the sleeve and VXLAN between the hosts of a container network.</description>
  <port protocol="tcp" port="6783"/>
  <port protocol="udp" port="6783-6784"/>
</service>
