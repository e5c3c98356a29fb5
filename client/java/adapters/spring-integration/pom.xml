<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.holdfast-lock</groupId>
    <artifactId>holdfast-adapters</artifactId>
    <version>0.21.0</version>
  </parent>
  <artifactId>holdfast-spring-integration</artifactId>
  <description>Spring Integration lock registry for holdfast</description>

  <properties>
    <module.name>io.github.holdfastlock.spring</module.name>
    <spring-integration.version>7.2.1</spring-integration.version>
  </properties>

  <dependencies>
    <dependency>
      <groupId>org.springframework.integration</groupId>
      <artifactId>spring-integration-core</artifactId>
      <version>${spring-integration.version}</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>
</project>
