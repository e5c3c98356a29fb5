<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.holdfast-lock</groupId>
    <artifactId>holdfast-adapters</artifactId>
    <version>0.21.0</version>
  </parent>
  <artifactId>holdfast-shedlock</artifactId>
  <description>ShedLock provider for holdfast</description>

  <properties>
    <module.name>io.github.holdfastlock.shedlock</module.name>
    <shedlock.version>7.12.0</shedlock.version>
  </properties>

  <dependencies>
    <dependency>
      <groupId>net.javacrumbs.shedlock</groupId>
      <artifactId>shedlock-core</artifactId>
      <version>${shedlock.version}</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>
</project>
