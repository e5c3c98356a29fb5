<?xml version="1.0" encoding="UTF-8"?>
<!-- Classes to copy into an application; see docs/integrations.md. Run "mvn install" in the parent directory first. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <groupId>example</groupId>
  <artifactId>holdfast-examples</artifactId>
  <version>0.6.0</version>

  <properties>
    <maven.compiler.source>17</maven.compiler.source>
    <maven.compiler.target>17</maven.compiler.target>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>

  <dependencies>
    <dependency>
      <groupId>io.github.holdfast-lock</groupId>
      <artifactId>holdfast-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <!-- For HoldfastLockProvider. -->
    <dependency>
      <groupId>net.javacrumbs.shedlock</groupId>
      <artifactId>shedlock-core</artifactId>
      <version>7.9.0</version>
    </dependency>
    <!-- For HoldfastLockRegistry. -->
    <dependency>
      <groupId>org.springframework.integration</groupId>
      <artifactId>spring-integration-core</artifactId>
      <version>7.1.1</version>
    </dependency>
  </dependencies>
</project>
