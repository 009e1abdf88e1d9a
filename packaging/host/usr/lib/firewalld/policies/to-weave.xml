<?xml version="1.0" encoding="utf-8"?>
<policy target="ACCEPT" priority="30000">
  <short>to-weave</short>
  <description>Leaves it to weaved which sources reach containers; see weavectl expose.</description>
  <ingress-zone name="ANY"/>
  <egress-zone name="weave"/>
</policy>
